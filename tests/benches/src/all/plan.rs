//! The benchmarks of the page. A measurement of a rate lasts long enough to include checkpoints.

use super::tables::{
    Figure,
    Layout::{self, Figures, Loads},
};

pub(super) struct Bench {
    /// The name of its block in the page, of its files, and for `--only`.
    pub(super) name: &'static str,
    command: &'static str,
    size: &'static str,
    quick_size: &'static str,
    /// The tables of its JSON, if it writes any. The findings that it prints follow them.
    pub(super) tables: &'static [Layout],
}

impl Bench {
    /// Without Restate, such a table stays as it is. So it always names its own revision.
    pub(super) fn needs_restate(&self) -> bool {
        self.name.starts_with("restate")
    }

    pub(super) fn arguments(&self, is_quick: bool) -> Vec<String> {
        let size = if is_quick { self.quick_size } else { self.size };
        self.command.split(' ').chain(size.split(' ')).map(str::to_owned).collect()
    }
}

const LIBRARY: &str = "vsr";
const VSR_KV: &str = "vsr-kv ×3";

const RATE: Figure = Figure::new("operations/s", "operations_per_second");
const MEGABYTES: Figure = Figure::new("MB/s", "operations_per_second").times(16_384.0 / 1e6);
const P50: Figure = Figure::new("p50, ms", "p50_us").times(1e-3);
const P99: Figure = Figure::new("p99, ms", "p99_us").times(1e-3);
const FAILOVERS: Figure = Figure::new("failovers", "view_changes");
const CPU: Figure = Figure::new("CPU, µs", "cpu_us");
const CHECKPOINTS: Figure = Figure::new("checkpoints", "checkpoints");
const CALLS: Layout = Figures(&[RATE, P50, P99, CPU, CHECKPOINTS, FAILOVERS]);
const PAYMENTS: Layout = Figures(&[
    Figure::setting("callers", "callers"),
    Figure::new("payments/s", "operations_per_second"),
    P50,
    P99,
    CPU,
]);

pub(super) const BENCHES: &[Bench] = &[
    Bench {
        name: "payments",
        command: "payments",
        size: "--rounds 3 --seconds 60",
        quick_size: "--rounds 1 --seconds 1 --trial-seconds 1 --accounts 1000",
        tables: &[PAYMENTS],
    },
    Bench {
        name: "payments-with-fee",
        command: "payments --fee",
        size: "--rounds 1 --seconds 60 --trial-seconds 4",
        quick_size: "--rounds 1 --seconds 1 --trial-seconds 1 --accounts 1000",
        tables: &[PAYMENTS],
    },
    Bench {
        name: "actors",
        command: "actors --modes calls",
        size: "--rounds 3 --seconds 30",
        quick_size: "--rounds 1 --seconds 0.2 --accounts 1000 --large-actors 100",
        tables: &[CALLS],
    },
    Bench {
        name: "waits",
        command: "actors --modes waits",
        size: "--rounds 3 --seconds 5",
        quick_size: "--rounds 1 --seconds 0.2 --large-actors 100",
        tables: &[Figures(&[P50, P99])],
    },
    Bench {
        name: "effects",
        command: "actors --modes effects",
        size: "--rounds 3 --seconds 12",
        quick_size: "--rounds 1 --seconds 0.2",
        tables: &[CALLS],
    },
    Bench {
        name: "workflows",
        command: "workflows",
        size: "--rounds 3 --seconds 12 --steps 16000 --sleepers 100000",
        quick_size: "--rounds 1 --seconds 1 --steps 1000 --sleepers 1000",
        tables: &[],
    },
    Bench {
        name: "restate",
        command: "actors --modes restate",
        size: "--restate-rounds 3 --restate-seconds 12 --seconds 12",
        quick_size: "--restate-rounds 1 --restate-seconds 5 --seconds 0.2 --accounts 1000",
        tables: &[Figures(&[RATE, P50, P99])],
    },
    Bench {
        name: "restate-workflows",
        command: "workflows --beside-restate",
        size: "--rounds 3 --seconds 12",
        quick_size: "--rounds 1 --seconds 1",
        tables: &[],
    },
    Bench {
        name: "restate-gateway",
        command: "gateway --beside-restate",
        size: "--rounds 3 --seconds 12",
        quick_size: "--rounds 1 --seconds 5",
        tables: &[],
    },
    Bench {
        name: "gateway",
        command: "gateway",
        size: "--rounds 3 --seconds 12",
        quick_size: "--rounds 1 --seconds 5",
        tables: &[],
    },
    Bench {
        name: "timers",
        command: "actors --modes timers",
        size: "--timer-rounds 3",
        quick_size: "--timer-rounds 1 --timers 1000",
        tables: &[Figures(&[
            Figure::new("seconds until all have fired", "all_fired_seconds"),
            Figure::new("calls served meanwhile", "operations"),
            FAILOVERS,
        ])],
    },
    Bench {
        name: "watchers",
        command: "actors --modes watchers",
        size: "--rounds 3 --seconds 12",
        quick_size: "--rounds 1 --seconds 0.2 --accounts 1000 --watchers 100",
        tables: &[CALLS],
    },
    Bench {
        name: "scale",
        command: "actors --modes scale",
        size: "--scale 500000 --scale-seconds 20",
        quick_size: "--scale 10000 --scale-seconds 1",
        tables: &[Figures(&[
            RATE,
            P99,
            Figure::new("peak MiB of a replica", "peak_mib"),
            FAILOVERS,
        ])],
    },
    Bench {
        name: "actors-on-disk",
        command: "actors-on-disk",
        size: "--actors 2000000 --rounds 3 --seconds 15",
        quick_size: "--actors 1000000 --rounds 1 --seconds 0.2",
        tables: &[],
    },
    Bench {
        name: "idempotency-keys",
        command: "idempotency-keys",
        size: "--seconds 100",
        quick_size: "--seconds 1",
        tables: &[],
    },
    Bench {
        name: "indexes",
        command: "indexes",
        size: "--actors 500000 --rounds 3 --seconds 8",
        quick_size: "--actors 100000 --rounds 1 --seconds 0.2",
        tables: &[],
    },
    Bench {
        name: "transactions",
        command: "transactions",
        size: "--lines 1000000 --accounts 1000000 --rounds 3 --seconds 12",
        quick_size: "--lines 2000 --accounts 2000 --rounds 1 --seconds 0.2",
        tables: &[],
    },
    Bench {
        name: "stuck",
        command: "stuck-workflow",
        size: "--workflows 50000 --rounds 3 --seconds 1",
        quick_size: "--workflows 1000 --rounds 1 --seconds 0.2",
        tables: &[],
    },
    Bench {
        name: "migration",
        command: "migration",
        size: "--actors 600000 --seconds 12",
        quick_size: "--actors 300000 --seconds 0.2",
        tables: &[],
    },
    Bench {
        name: "rewrite",
        command: "rewrite",
        size: "--actors 400000 --seconds 12",
        quick_size: "--actors 1000 --seconds 0.2",
        tables: &[],
    },
    Bench {
        name: "ageing",
        command: "ageing",
        size: "--days 58 --orders 400",
        quick_size: "--days 2 --orders 12",
        tables: &[],
    },
    Bench {
        name: "verify",
        command: "verify",
        size: "--actors 100000",
        quick_size: "--actors 1000",
        tables: &[],
    },
    Bench {
        name: "export",
        command: "export",
        size: "--actors 200000,2000000",
        quick_size: "--actors 1000",
        tables: &[],
    },
    Bench {
        name: "archive",
        command: "actors --modes archive",
        size: "--rounds 5 --seconds 12",
        quick_size: "--rounds 1 --seconds 0.5 --accounts 1000",
        tables: &[CALLS],
    },
    Bench {
        name: "restore",
        command: "restore",
        size: "--megabytes 200,2000",
        quick_size: "--megabytes 4",
        tables: &[],
    },
    Bench {
        name: "gateway-limits",
        command: "gateway-limits",
        size: "--seconds 2 --phases texts,values,text-states,unread-texts",
        quick_size: "--seconds 1 --phases texts --connections 8",
        tables: &[],
    },
    Bench {
        name: "deployed",
        command: "deployed",
        size: "--rounds 3 --seconds 4",
        quick_size: "--rounds 1 --seconds 0.2",
        tables: &[
            Loads { figure: RATE, parameter: "clients", ours: LIBRARY },
            Loads { figure: P50, parameter: "clients", ours: LIBRARY },
            Loads { figure: P99, parameter: "clients", ours: LIBRARY },
        ],
    },
    Bench {
        name: "sizes",
        command: "sizes --clients 256 --value-bytes 16384 --only bytes,vec,disk",
        size: "--rounds 3 --seconds 4",
        quick_size: "--rounds 1 --seconds 0.2",
        tables: &[Figures(&[MEGABYTES, P99])],
    },
    Bench {
        name: "large-states",
        command: "sizes --clients 256 --value-bytes 64 --only bytes,cloned",
        size: "--keys 500000 --rounds 3",
        quick_size: "--keys 10000 --rounds 1 --seconds 0.2",
        tables: &[Figures(&[RATE, P99, Figure::new("longest call, ms", "max_ms")])],
    },
    Bench {
        name: "many-groups",
        command: "many-groups",
        size: "--rounds 3 --seconds 3",
        quick_size: "--groups 20 --busy 1,4 --rounds 1 --seconds 0.2",
        tables: &[Loads { figure: RATE, parameter: "groups", ours: LIBRARY }],
    },
    Bench {
        name: "durable",
        command: "durable --only vsr-kv,etcd,redis,floor-zeros",
        size: "--rounds 3 --seconds 3",
        quick_size: "--rounds 1 --seconds 1",
        tables: &[Loads { figure: RATE, parameter: "clients", ours: VSR_KV }],
    },
    Bench {
        name: "reads",
        command: "reads --clients 1,256",
        size: "--rounds 3 --seconds 2",
        quick_size: "--rounds 1 --seconds 1",
        tables: &[Loads { figure: RATE, parameter: "clients", ours: VSR_KV }],
    },
    Bench {
        name: "failover",
        command: "failover --presets default",
        size: "--times 4",
        quick_size: "--times 2",
        tables: &[Figures(&[Figure::new("ms until the next write", "gap_ms")])],
    },
    Bench {
        name: "memory",
        command: "memory",
        size: "--rounds 5 --seconds 1.5",
        quick_size: "--rounds 1 --seconds 0.2",
        tables: &[Loads { figure: RATE, parameter: "clients", ours: LIBRARY }],
    },
    Bench {
        name: "catch-up",
        command: "catch-up",
        size: "--rounds 3 --mib 256",
        quick_size: "--rounds 1 --mib 64",
        tables: &[Figures(&[
            Figure::new("seconds", "catch_up_seconds"),
            Figure::new("snapshot written, MB/s", "taking_mb_per_second"),
            Figure::new("sent, MB/s", "sending_mb_per_second"),
            Figure::new("writes/s meanwhile", "writes_per_second"),
            Figure::new("p99, times the usual", "p99_ratio"),
        ])],
    },
    Bench {
        name: "slow-link",
        command: "slow-link",
        size: "--rounds 2",
        quick_size: "--rounds 1 --megabytes 5",
        tables: &[],
    },
];
