//! The faults that a simulation injects.

/// The kinds of faults that a simulation may inject, and their maximum rates.
///
/// Each seed picks its own mix within these limits. To change one setting, use struct update syntax:
/// `Faults { crashes: false, ..Faults::default() }`.
///
/// ```
/// use vsr_test::Faults;
///
/// let only_the_network = Faults { partitions: true, drops: 100, ..Faults::none() };
/// assert!(!only_the_network.crashes && Faults::harsh().drops > Faults::calm().drops);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Faults {
    /// Replicas crash and restart from their disks. A crash can hit one, several or all replicas, and can
    /// interrupt a replica between any two of its effects, such as a write and a send.
    pub crashes: bool,
    /// Links between replicas fail in one or both directions, and later heal.
    pub partitions: bool,
    /// Replicas are suspended for a while and then resume. Primaries are also asked to step down.
    pub pauses: bool,
    /// Clocks jump, stop, or are set to a different time of day.
    pub clocks: bool,
    /// The maximum number of lost messages per thousand.
    pub drops: u64,
    /// The maximum number of duplicated messages per thousand.
    pub duplicates: u64,
    /// The maximum number of messages per thousand that are delayed far longer than the others.
    pub delays: u64,
    /// Disks are slow, stall, fail, fill up, corrupt data, or are occasionally lost entirely. A crash loses
    /// or tears the writes that were not yet durable.
    ///
    /// If this is `false`, every write is durable immediately. If `crashes` is `false`, disks are only slow.
    pub disk: bool,
    /// The shortest mean interval between crashes, partitions and pauses, in heartbeat timeouts. Most seeds
    /// pick a mean of one to four times this value, and a few pick twenty times. 0 is treated as 1.
    pub every: u64,
}

impl Default for Faults {
    /// Enables every kind of fault, at rates that affect each replica frequently.
    fn default() -> Self {
        Self {
            crashes: true,
            partitions: true,
            pauses: true,
            clocks: true,
            drops: 200,
            duplicates: 200,
            delays: 20,
            disk: true,
            every: 2,
        }
    }
}

impl Faults {
    /// Returns settings without faults. Message latency still varies, so messages can be reordered.
    #[must_use]
    pub fn none() -> Self {
        Self {
            crashes: false,
            partitions: false,
            pauses: false,
            clocks: false,
            drops: 0,
            duplicates: 0,
            delays: 0,
            disk: false,
            every: 2,
        }
    }

    /// Returns settings with occasional faults and little message loss.
    #[must_use]
    pub fn calm() -> Self {
        Self { drops: 5, duplicates: 5, delays: 2, every: 10, ..Self::default() }
    }

    /// Returns settings with twice the fault rates of the default.
    #[must_use]
    pub fn harsh() -> Self {
        Self { drops: 400, duplicates: 400, delays: 40, every: 1, ..Self::default() }
    }
}
