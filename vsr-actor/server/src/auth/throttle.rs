//! Limits how fast one address can try passwords.
//!
//! Each attempt gets a time at which it is answered, and a wrong password pushes back the next one. The
//! schedule is per address, so more connections do not help. A correct password must follow the same
//! schedule, or a fast answer would give it away; but it delays no other.
//!
//! Repeating a wrong password is not a guess. Repeats have a separate schedule, so that a client with an
//! outdated password does not delay the other clients on its machine.

use parking_lot::Mutex;
use std::{
    collections::{HashMap, VecDeque},
    hash::{BuildHasher as _, RandomState},
    net::{IpAddr, Ipv6Addr},
    time::Duration,
};
use tokio::time::Instant;

/// The pause after the first wrong password. It doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The pause is reset after this long without a wrong password.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);
/// An attempt that would wait longer is refused.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// Further addresses share one schedule.
const ADDRESSES_MAX: usize = 4096;
/// How many different wrong passwords are recognised per address.
const REMEMBERED_MAX: usize = 16;

/// The recent wrong passwords of each address.
#[derive(Debug, Default)]
pub struct AuthThrottle {
    addresses: Mutex<HashMap<IpAddr, Address>>,
    /// Keyed, so that a client cannot construct a collision.
    hasher: RandomState,
}

// Programs may rely on this trait, which a lock of `parking_lot` lacks.
impl std::panic::RefUnwindSafe for AuthThrottle {}

#[derive(Debug)]
struct Address {
    guesses: Schedule,
    repeats: Schedule,
    /// Hashes of wrong credentials, the most recently used last.
    wrong: VecDeque<u64>,
}

#[derive(Debug)]
struct Schedule {
    pause: Duration,
    /// The earliest time for the next answer.
    next: Instant,
    /// When the last wrong password is answered.
    last: Instant,
}

/// The attempt would have to wait too long. The client must not learn whether its password was correct.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Crowded;

impl AuthThrottle {
    /// Records an attempt, and returns when the client may learn its outcome.
    ///
    /// # Errors
    /// Fails if too many wrong passwords have come from this address.
    pub fn attempt(
        &self,
        from: IpAddr,
        user: &[u8],
        password: &[u8],
        is_right: bool,
    ) -> Result<Instant, Crowded> {
        let (hash, now) = (self.hasher.hash_one((user, password)), Instant::now());
        // No change can be left half done.
        let mut addresses = self.addresses.lock();
        let mut from = network(from);
        if addresses.len() >= ADDRESSES_MAX && !addresses.contains_key(&from) {
            addresses.retain(|_, it| !it.guesses.is_idle(now) || !it.repeats.is_idle(now));
            if addresses.len() >= ADDRESSES_MAX {
                from = Ipv6Addr::from_bits(u128::MAX).into();
            }
        }
        if is_right {
            return addresses.get(&from).map_or(Ok(now), |it| it.guesses.turn(now));
        }
        let address = addresses.entry(from).or_insert_with(|| Address {
            guesses: Schedule::new(now),
            repeats: Schedule::new(now),
            wrong: VecDeque::new(),
        });
        let is_repeat = address.wrong.contains(&hash);
        let turn =
            if is_repeat { address.repeats.fail(now) } else { Ok(address.guesses.fail(now)?) };
        address.wrong.retain(|it| *it != hash);
        if address.wrong.len() == REMEMBERED_MAX {
            address.wrong.pop_front();
        }
        address.wrong.push_back(hash);
        turn
    }
}

impl Schedule {
    fn new(now: Instant) -> Self {
        Self { pause: Duration::ZERO, next: now, last: now }
    }

    fn is_idle(&self, now: Instant) -> bool {
        now >= self.last + FORGOTTEN_AFTER
    }

    fn turn(&self, now: Instant) -> Result<Instant, Crowded> {
        if self.next > now + WAIT_MAX { Err(Crowded) } else { Ok(self.next.max(now)) }
    }

    /// Takes the next turn for a wrong password.
    fn fail(&mut self, now: Instant) -> Result<Instant, Crowded> {
        let turn = self.turn(now)?;
        self.pause = if self.is_idle(now) {
            PAUSE_MIN
        } else {
            (self.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX)
        };
        (self.last, self.next) = (turn, turn + self.pause);
        Ok(turn)
    }
}

/// An IPv6 host usually controls a whole /64.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        short => short,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    const HERE: IpAddr = IpAddr::V6(Ipv6Addr::LOCALHOST);
    const RIGHT: usize = usize::MAX;
    const AT_ONCE: Result<Duration, Crowded> = Ok(Duration::ZERO);

    fn wait(guesses: &AuthThrottle, from: IpAddr, password: usize) -> Result<Duration, Crowded> {
        let turn = guesses.attempt(from, b"default", &password.to_le_bytes(), password == RIGHT)?;
        Ok(turn - Instant::now())
    }

    #[tokio::test(start_paused = true)]
    async fn each_wrong_password_doubles_the_pause_and_correct_ones_add_none() {
        let guesses = AuthThrottle::default();
        for (password, pause) in
            [50, 100, 200, 400, 800, 1600, 3200, 5000, 5000].into_iter().enumerate()
        {
            assert_eq!(wait(&guesses, HERE, password), AT_ONCE);
            let pause = Duration::from_millis(pause);
            (0..100).for_each(|_| assert_eq!(wait(&guesses, HERE, RIGHT), Ok(pause)));
            assert_eq!(
                wait(&guesses, [192, 0, 2, 1].into(), RIGHT),
                AT_ONCE,
                "other addresses do not wait"
            );
            advance(pause).await;
        }
        for _ in 0..FORGOTTEN_AFTER.as_secs() {
            assert_eq!(wait(&guesses, HERE, RIGHT), AT_ONCE);
            advance(Duration::from_secs(1)).await;
        }
        assert_eq!(wait(&guesses, HERE, 100), AT_ONCE);
        assert_eq!(wait(&guesses, HERE, RIGHT), Ok(PAUSE_MIN));
    }

    #[tokio::test(start_paused = true)]
    async fn many_connections_guess_no_faster_than_one() {
        let guesses = AuthThrottle::default();
        let waits = (0..500).filter_map(|password| wait(&guesses, HERE, password).ok());
        assert_eq!(
            waits.map(|it| it.as_millis()).collect::<Vec<_>>(),
            [0, 50, 150, 350, 750, 1550, 3150, 6350]
        );
        assert_eq!(
            wait(&guesses, HERE, RIGHT),
            Err(Crowded),
            "another answer would reveal the password"
        );
        assert_eq!(
            wait(&guesses, Ipv6Addr::from_bits(77).into(), 500),
            Err(Crowded),
            "the same /64"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn outdated_passwords_do_not_delay_the_correct_one() {
        let guesses = AuthThrottle::default();
        for _ in 0..200 {
            let answered =
                (0..50).filter(|attempt| wait(&guesses, HERE, attempt % 3).is_ok()).count();
            assert!(answered <= 3 + 8, "repeats are throttled too: {answered}");
            advance(Duration::from_secs(1)).await;
            assert_eq!(wait(&guesses, HERE, RIGHT), AT_ONCE);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn addresses_beyond_the_limit_share_a_schedule() {
        let guesses = AuthThrottle::default();
        let address = |number: usize| IpAddr::from((number as u32 + (10 << 24)).to_be_bytes());
        (0..=ADDRESSES_MAX)
            .for_each(|number| assert_eq!(wait(&guesses, address(number), 0), AT_ONCE));
        assert_eq!(wait(&guesses, address(2 * ADDRESSES_MAX), 1), Ok(PAUSE_MIN));
    }
}
