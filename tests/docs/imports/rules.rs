//! The crates that are checked, their layers, and the exceptions.

pub(super) const CRATES: &[&str] = &[
    "vsr-core",
    "vsr-actor",
    "vsr-actor/disk",
    "vsr-actor/http",
    "vsr-actor/macros",
    "vsr-actor/replica",
    "vsr-actor/server",
    "vsr-kv",
    "vsr-kv/store",
    "vsr-kv/maelstrom",
];

/// A crate whose modules have an order.
pub(super) struct Layered {
    pub(super) package: &'static str,
    /// The module that has the layers, as a prefix of its files. The rest of the crate may not import it.
    pub(super) root: &'static str,
    /// Each may import only those after it. A file belongs to the first that contains it.
    pub(super) layers: &'static [&'static str],
    /// The heading of their table in docs/internals/architecture.md.
    pub(super) heading: &'static str,
    /// Imports that may point up and close a cycle.
    pub(super) cyclic: &'static [Exception],
    /// Imports that may point up, but close no cycle.
    pub(super) upward: &'static [Exception],
}

pub(super) const ACTORS: Layered = Layered {
    package: "vsr-actor",
    root: "actors/",
    layers: ACTOR_LAYERS,
    heading: "| layer of the actors |",
    cyclic: ACTOR_CYCLES,
    upward: &[],
};

pub(super) const REPLICA: Layered = Layered {
    package: "vsr-actor/replica",
    root: "",
    layers: REPLICA_LAYERS,
    heading: "| layer of the replica |",
    cyclic: REPLICA_CYCLES,
    upward: REPLICA_UPWARD,
};

const REPLICA_LAYERS: &[&str] = &[
    "archive",
    "internal",
    "linearizability",
    "cow_map",
    "remote",
    "transport/tcp",
    "hosting",
    "replica",
    "callbacks",
    "client",
    "transport",
    "observe",
    "state_machine",
    "guard",
    "storage",
    "error",
    "codec",
    "config",
    "util",
];

const ACTOR_LAYERS: &[&str] = &[
    "inject",
    "doc_example",
    "workflows",
    "export",
    "json",
    "test_actor",
    "effects",
    "metrics",
    "feed",
    "reads",
    "client",
    "machine",
    "format_1",
    "execution",
    "results",
    "wire",
    "workflow_data",
    "handler",
    "state",
    "spans",
    "model",
];

/// The frozen logic that works out what to undo.
pub(super) const INFERENCE: &str = "actors/workflows/replay/inferred";

/// The only files that may import it. New code must do without it.
pub(super) const USERS_OF_INFERENCE: &[&str] = &[
    "actors/workflows/context",
    "actors/workflows/journal_writer/ending",
    "actors/workflows/replay/finish",
    "actors/workflows/replay/history",
    "actors/workflows/replay/operations",
    "actors/workflows/replay/playing",
    "actors/workflows/replay/starting",
];

/// Imports that are allowed although they break the order.
pub(super) struct Exception {
    pub(super) reason: &'static str,
    /// The importing file, and the imported one.
    pub(super) imports: &'static [(&'static str, &'static str)],
}

const ACTOR_CYCLES: &[Exception] = &[
    Exception {
        reason: "the public trait `Actor` names `ActorContext` and `Reads`, which are generic over an `Actor`",
        imports: &[
            ("actors/model/actor", "actors/handler/context"),
            ("actors/model/actor", "actors/handler/declared"),
        ],
    },
    Exception {
        reason: "a loaded workflow owns its undo actions, which receive it when they run",
        imports: &[(
            "actors/workflows/replay/inferred/actions",
            "actors/workflows/replay/operations",
        )],
    },
    Exception {
        reason: "`Reads` also holds the updates of a workflow",
        imports: &[("actors/handler/declared", "actors/workflows/state")],
    },
    Exception {
        reason: "`Effects` holds the code of workflows, and its runner holds their replays",
        imports: &[
            ("actors/effects", "actors/workflows"),
            ("actors/effects", "actors/workflows/context"),
            ("actors/effects", "actors/workflows/replay"),
            ("actors/effects", "actors/workflows/runner"),
            ("actors/effects/runner", "actors/workflows/runner"),
            ("actors/effects/shared", "actors/workflows/runner"),
        ],
    },
    Exception {
        reason: "hooks for the simulator, which exist only with the feature `inject`",
        imports: &[
            ("actors/workflows/runner", "actors/workflows/simulated"),
            ("actors/workflows/simulated", "actors/inject/input"),
        ],
    },
];

const REPLICA_CYCLES: &[Exception] = &[
    Exception {
        reason: "the public trait `StateMachine` names `Queries` and `ResultHooks`, which are generic over it",
        imports: &[
            ("state_machine/machine", "remote/port/queries"),
            ("state_machine/machine", "state_machine/results"),
        ],
    },
    Exception {
        reason: "a woken task queues itself in its pool, and a thread records the task that it polls",
        imports: &[("guard/task", "guard/pool"), ("guard/thread", "guard/task")],
    },
];

const REPLICA_UPWARD: &[Exception] = &[
    Exception {
        reason: "a server submits through its replica's own client, and reports its callbacks to the dump",
        imports: &[
            ("callbacks/context", "replica/local_client"),
            ("callbacks/hooks", "replica/dump"),
            ("callbacks/hooks", "replica/local_client"),
            ("callbacks/host", "replica/dump"),
            ("callbacks/host", "replica/local_client"),
        ],
    },
    Exception {
        reason: "the metrics describe the public `Members`",
        imports: &[("observe/telemetry", "replica/members")],
    },
    Exception {
        reason: "the events of TCP and the errors of TLS carry TCP's public errors",
        imports: &[
            ("observe/transport", "transport/tcp/error"),
            ("observe/transport", "transport/tcp/handshake"),
            ("observe/transport", "transport/tcp/side"),
            ("observe/value", "transport/tcp/error"),
            ("observe/value", "transport/tcp/handshake"),
            ("observe/value", "transport/tcp/side"),
            ("transport/security/proof", "transport/tcp/handshake"),
            ("transport/security/reasons", "transport/tcp/side"),
        ],
    },
];
