//! Runs the conformance suites on the transports and the storage of the examples.

#[path = "custom_transport.rs"]
#[expect(dead_code, reason = "only its transport is used here")]
mod custom_transport;
#[path = "log_on_disk.rs"]
#[expect(dead_code, reason = "only its storage is used here")]
mod log_on_disk;
#[path = "udp_transport.rs"]
#[expect(dead_code, reason = "only its transport is used here")]
mod udp_transport;

use bytes::Bytes;
use custom_transport::Wires;
use std::sync::Arc;
use tokio::{
    sync::{Mutex, mpsc},
    task::JoinHandle,
};
use vsr_actor::{Message, ReplicaId};
use vsr_test::transport_conformance::{Inbox, Network};

/// The channels exist from the start, while their receivers come and go.
struct Channels {
    wires: Vec<mpsc::Sender<Bytes>>,
    ends: Vec<Arc<Mutex<mpsc::Receiver<Bytes>>>>,
    readers: Vec<Option<JoinHandle<()>>>,
}

impl Channels {
    fn new(ids: &[ReplicaId]) -> Self {
        let (wires, ends): (Vec<_>, Vec<_>) = ids.iter().map(|_| mpsc::channel(1024)).unzip();
        let ends = ends.into_iter().map(|end| Arc::new(Mutex::new(end))).collect();
        Self { wires, ends, readers: ids.iter().map(|_| None).collect() }
    }
}

impl Network for Channels {
    type Transport = Wires;

    async fn connect(&mut self, id: ReplicaId, inbox: Inbox) -> Wires {
        let end = self.ends[id.0 as usize].clone();
        let read = async move {
            let mut end = end.lock().await;
            while let Some(bytes) = end.recv().await {
                if let Ok(message) = Message::decode(bytes) {
                    inbox.deliver(message);
                }
            }
        };

        self.readers[id.0 as usize] = Some(tokio::spawn(read));
        Wires(self.wires.clone())
    }

    async fn disconnect(&mut self, id: ReplicaId) {
        if let Some(reader) = self.readers[id.0 as usize].take() {
            reader.abort();
            let _ = reader.await;
        }
    }
}

vsr_test::transport_conformance!(Channels::new, start_paused = true);

/// Tests the transport of `udp_transport.rs` on loopback.
mod udp {
    use super::udp_transport::{Udp, bind, receive};
    use std::{collections::BTreeMap, net::UdpSocket};
    use tokio::task::JoinHandle;
    use vsr_actor::ReplicaId;
    use vsr_test::transport_conformance::{Inbox, Network};

    /// The sockets stay bound while their replicas are down, so that no other test can take a port.
    struct Sockets {
        sockets: Vec<UdpSocket>,
        readers: BTreeMap<ReplicaId, JoinHandle<()>>,
    }

    impl Sockets {
        fn new(ids: &[ReplicaId]) -> Self {
            Self {
                sockets: ids.iter().map(|_| bind().unwrap()).collect(),
                readers: BTreeMap::new(),
            }
        }
    }

    impl Network for Sockets {
        type Transport = Udp;

        async fn connect(&mut self, id: ReplicaId, inbox: Inbox) -> Udp {
            let socket = self.sockets[id.0 as usize].try_clone().unwrap();
            let incoming = tokio::net::UdpSocket::from_std(socket.try_clone().unwrap()).unwrap();
            let reader = tokio::spawn(receive(incoming, move |message| inbox.deliver(message)));
            self.readers.insert(id, reader);

            let peers = self.sockets.iter().map(|peer| peer.local_addr().unwrap()).collect();
            Udp { socket, peers }
        }

        async fn disconnect(&mut self, id: ReplicaId) {
            if let Some(reader) = self.readers.remove(&id) {
                reader.abort();
                let _ = reader.await;
            }
        }
    }

    vsr_test::transport_conformance!(Sockets::new);
}

/// Tests the storage of `log_on_disk.rs`.
mod storage {
    use super::log_on_disk::LogOnDisk;
    use vsr_test::storage_conformance::Place;

    #[derive(Default)]
    struct OneFile(vsr_test_support::Directory);

    impl Place for OneFile {
        type Storage = LogOnDisk;

        fn storage(&mut self) -> LogOnDisk {
            LogOnDisk::new(self.0.join("log"))
        }
    }

    vsr_test::storage_conformance!(OneFile::default);
}
