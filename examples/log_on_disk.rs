//! A custom storage that appends one line of JSON per write. Three replicas of the key-value store restart
//! from their files, and keep their state and sessions. Run it with
//! `cargo run -p vsr-examples --example log_on_disk`.
//!
//! It shows what [`LogStorage`] requires: writes become durable in order, each is atomic, and none is
//! reported before it is durable. A production storage would also batch its fsyncs and check more than a
//! checksum per line.
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::{
    error::Error,
    fs::{self, File, OpenOptions},
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::{Arc, mpsc},
    thread,
};
use tokio::task::JoinSet;
use vsr_actor::{
    Appended, InProcessNetwork, LogStorage, MemoryStorage, Persisted, ReplicaBuilder, ReplicaId,
    StorageError,
    vsr_core::{Entry, OpNumber, Piece, Record, Restored, Snapshot, Write, WriteId, checksum},
};
use vsr_kv::store::{Condition, Expiry, Operation, Reply, Store};

/// One write, as it is stored in the file.
#[derive(Serialize, Deserialize)]
struct Line {
    record: Option<Box<Record>>,
    reset: bool,
    snapshot: Option<Piece>,
    truncate_above: Option<OpNumber>,
    entries: Vec<Entry>,
    trim_through: Option<OpNumber>,
    commit: OpNumber,
}

impl Line {
    fn from_write(write: Write) -> io::Result<Self> {
        let Write {
            record, reset, snapshot, truncate_above, entries, trim_through, commit, ..
        } = write;
        let snapshot = snapshot.as_deref().map(encode_snapshot).transpose()?;
        let entries = entries.into_vec();
        Ok(Self { record, reset, snapshot, truncate_above, entries, trim_through, commit })
    }

    /// Returns `None` if the snapshot is damaged.
    fn into_write(self) -> Option<Write> {
        let Self { record, reset, snapshot, truncate_above, entries, trim_through, commit } = self;
        let snapshot = match snapshot {
            Some(piece) => Some(Arc::new(decode_snapshot(piece)?)),
            None => None,
        };

        let id = WriteId::default();
        let entries = entries.into();
        Some(Write { id, record, reset, snapshot, truncate_above, entries, trim_through, commit })
    }

    fn text(&self) -> io::Result<String> {
        let json = serde_json::to_string(self)?;
        Ok(format!("{:016x} {json}\n", checksum(json.as_bytes())))
    }

    fn parse(text: &str) -> Option<Self> {
        let (sum, json) = text.split_once(' ')?;
        if u64::from_str_radix(sum, 16).ok()? != checksum(json.as_bytes()) {
            return None;
        }
        serde_json::from_str(json).ok()
    }
}

/// Puts the header and all bytes of a snapshot into one chunk.
fn encode_snapshot(snapshot: &Snapshot) -> io::Result<Piece> {
    let state = snapshot.state().read(0, usize::MAX).map_err(io::Error::other)?;
    let bytes = Bytes::from([&snapshot.protocol()[..], &state[..]].concat());
    Ok(Piece { header: *snapshot.header(), offset: 0, bytes: bytes.into() })
}

fn decode_snapshot(piece: Piece) -> Option<Snapshot> {
    let protocol_bytes = piece.header.protocol_bytes as usize;
    let mut state = piece.bytes.read().ok()?;
    let protocol = state.split_to(protocol_bytes.min(state.len()));
    Snapshot::assemble(piece.header, protocol, state.into())
}

/// The file, and the result of applying all its lines.
pub(crate) struct LogOnDisk {
    path: PathBuf,
    contents: MemoryStorage,
    writer: Option<mpsc::Sender<Write>>,
}

impl LogOnDisk {
    pub(crate) fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), contents: MemoryStorage::default(), writer: None }
    }

    /// Reads the file. An incomplete last line was never reported as durable, so it is discarded. Any other
    /// damage is an error.
    fn read(&mut self) -> Result<(), StorageError> {
        let text = match fs::read_to_string(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            read => read.map_err(|error| self.failed("read", error))?,
        };

        let complete_bytes = text.rfind('\n').map_or(0, |end| end + 1);
        for (index, line) in text[..complete_bytes].lines().enumerate() {
            let Some(write) = Line::parse(line).and_then(Line::into_write) else {
                let path = self.path.display();
                let line = index + 1;
                let message = format!(
                    "{path}: line {line} is damaged; remove nothing, restore the file or replace this replica"
                );
                return Err(StorageError::new(message));
            };
            self.contents.append(write)?;
        }
        Ok(())
    }

    fn failed(&self, action: &str, error: io::Error) -> StorageError {
        StorageError::caused_by(format!("cannot {action} {}", self.path.display()), error)
    }
}

#[async_trait::async_trait]
impl LogStorage for LogOnDisk {
    async fn open(&mut self, persisted: Persisted) -> Result<Restored, StorageError> {
        self.read()?;
        let restored = self.contents.open(persisted.clone()).await?;

        // Rewrite the file as one line, so that nothing is appended after an incomplete line.
        let file = rewrite(&self.path, &restored).map_err(|error| self.failed("write", error))?;

        let (writer, writes) = mpsc::channel();
        let path = self.path.clone();
        // The thread exits when the replica drops its storage.
        thread::Builder::new()
            .name("log".into())
            .spawn(move || write_all(&path, file, writes, &persisted))
            .map_err(|error| self.failed("start a thread for", error))?;

        self.writer = Some(writer);
        Ok(restored)
    }

    fn append(&mut self, write: Write) -> Result<Appended, StorageError> {
        let writer =
            self.writer.as_ref().ok_or_else(|| StorageError::new("the log is not open"))?;
        writer.send(write).map_err(|_| StorageError::new("the log's thread has ended"))?;
        Ok(Appended::Pending)
    }
}

/// Appends, fsyncs and reports each write. The file grows until the next start compacts it.
fn write_all(path: &Path, mut file: File, writes: mpsc::Receiver<Write>, persisted: &Persisted) {
    for write in writes {
        let id = write.id;
        if let Err(error) = append_durably(&mut file, write) {
            // The file's content is now unknown, so the replica stops. It reads the file again when it restarts.
            persisted
                .fail(StorageError::caused_by(format!("cannot write {}", path.display()), error));
            return;
        }
        persisted.advance(id);
    }
}

fn append_durably(file: &mut File, write: Write) -> io::Result<()> {
    let line = Line::from_write(write)?.text()?;
    file.write_all(line.as_bytes())?;
    file.sync_data()
}

/// Atomically replaces the file with one that holds everything in a single line.
fn rewrite(path: &Path, restored: &Restored) -> io::Result<File> {
    let Restored { record, snapshot, entries, commit, .. } = restored.clone();
    let all = Write {
        id: WriteId::default(),
        record: record.map(Box::new),
        reset: false,
        snapshot,
        truncate_above: None,
        entries: entries.into(),
        trim_through: None,
        commit,
    };

    let temporary = path.with_extension("new");
    let mut file = File::create(&temporary)?;
    file.write_all(Line::from_write(all)?.text()?.as_bytes())?;
    file.sync_all()?;

    // A rename is durable only after an fsync of the directory.
    fs::rename(&temporary, path)?;
    if let Some(directory) = path.parent() {
        File::open(directory)?.sync_all()?;
    }

    OpenOptions::new().append(true).open(path)
}

/// Starts three replicas from their files, sets a greeting, and stops them. Returns the previous greeting and the
/// number of runs.
async fn set_and_count(directory: &Path, value: &str) -> Result<(Reply, Reply), Box<dyn Error>> {
    let ids = [0, 1, 2].map(ReplicaId);
    let network = InProcessNetwork::default();
    let mut replicas = Vec::new();
    let mut deliveries = JoinSet::new();

    for id in ids {
        let log = LogOnDisk::new(directory.join(format!("replica-{}.log", id.0)));
        let (transport, mut arrivals) = network.connect(id, 1024);
        let replica = ReplicaBuilder::new(id, ids, Store::default())
            .transport(transport)
            .storage(log)
            .start()
            .await?;
        replicas.push(replica.clone());

        deliveries.spawn(async move {
            while let Some(message) = arrivals.recv().await {
                replica.deliver(message);
            }
        });
    }

    let client = replicas[0].client();
    let key = Bytes::from_static(b"greeting");
    let value = Bytes::copy_from_slice(value.as_bytes());
    let set = Operation::Set {
        key,
        value,
        condition: Condition::Always,
        get: true,
        expiry: Expiry::Clear,
    };
    let old = client.request(set).await?;
    let count = client.request(Operation::Add { key: "runs".into(), delta: 1 }).await?;

    for replica in replicas {
        replica.shutdown().await?;
    }
    Ok((old, count))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let directory = std::env::temp_dir().join(format!("vsr-log-on-disk-{}", std::process::id()));
    fs::create_dir_all(&directory)?;
    assert_eq!(set_and_count(&directory, "hello").await?, (Reply::Nil, Reply::Int(1)));

    // All replicas have stopped. Only their three files remain.
    assert_eq!(
        set_and_count(&directory, "again").await?,
        (Reply::Bulk("hello".into()), Reply::Int(2))
    );

    // A crash during a write leaves half a line. That write was never acknowledged, so nothing is lost.
    let torn = directory.join("replica-0.log");
    OpenOptions::new().append(true).open(&torn)?.write_all(b"0123456789abcdef {\"rec")?;
    assert_eq!(
        set_and_count(&directory, "still").await?,
        (Reply::Bulk("again".into()), Reply::Int(3))
    );

    // Damage in the middle of the log is an error that says what to do.
    let text = fs::read_to_string(&torn)?.replacen("\"reset\":false", "\"reset\":true ", 1);
    fs::write(&torn, text)?;
    let error =
        set_and_count(&directory, "never").await.expect_err("the line does not match its checksum");
    println!("refused, as expected: {error}");

    fs::remove_dir_all(&directory)?;
    Ok(())
}
