//! The crates that are checked, the layers of the actors, and the exceptions.

pub(super) const CRATES: &[&str] = &[
    "vsr-core",
    "vsr-actor",
    "vsr-actor/disk",
    "vsr-actor/http",
    "vsr-actor/macros",
    "vsr-actor/server",
    "vsr-kv",
    "vsr-kv/store",
    "vsr-kv/maelstrom",
];

/// The modules in `vsr-actor/src/actors`. Each may import only those after it.
pub(super) const LAYERS: &[&str] = &[
    "inject",
    "doc_example",
    "workflows",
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

/// Imports in `vsr-actor` that may point up or close a cycle.
pub(super) struct Exception {
    pub(super) reason: &'static str,
    /// The importing file, and the imported one.
    pub(super) imports: &'static [(&'static str, &'static str)],
}

pub(super) const EXCEPTIONS: &[Exception] = &[
    Exception {
        reason: "the public trait `Actor` names `ActorContext` and `Reads`, which are generic over an `Actor`",
        imports: &[
            ("actors/model/actor", "actors/handler/context"),
            ("actors/model/actor", "actors/handler/declared"),
        ],
    },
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
