//! A store in memory that fails on demand, for tests and the simulation. It starts no thread.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt, TryStreamExt};
use jangbu_engine::Offset;
use jangbu_engine::batch::{HEADER_BYTES, Header};
use jangbu_panics::sync::Mutex;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};

use crate::Store;
pub use crate::store::Op;
use crate::store::client::{Backend, Client, Work, failure};

static REGISTERED: Mutex<BTreeMap<u64, Weak<Shared>>> = Mutex::new(BTreeMap::new());

/// What happens to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    None,
    /// It fails without effect.
    Fail,
    /// Access is denied.
    Refuse,
    /// It has no effect and no reply.
    Hang,
    Delay(Duration),
    /// It takes effect, and fails.
    LoseReply,
    /// It fails, and takes effect this much later.
    Late(Duration),
}

type Hook = Arc<dyn Fn(Op, &str) -> Fault + Send + Sync>;

struct Shared {
    id: u64,
    /// The id of the first handle of these objects.
    origin: u64,
    objects: Arc<InMemory>,
    hook: Mutex<Option<Hook>>,
}

/// Paths are relative to the root, so they begin with the cluster id.
#[derive(Clone)]
pub struct Memory(Arc<Shared>);

impl Default for Memory {
    fn default() -> Self {
        Self::new()
    }
}

impl std::fmt::Debug for Memory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Memory")
    }
}

impl Memory {
    pub fn new() -> Self {
        Self::over(Arc::default(), None)
    }

    fn over(objects: Arc<InMemory>, origin: Option<u64>) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let id = NEXT.fetch_add(1, Ordering::Relaxed);
        Self(Arc::new(Shared { id, origin: origin.unwrap_or(id), objects, hook: Mutex::default() }))
    }

    /// The same objects, with a hook of its own.
    #[must_use]
    pub fn view(&self) -> Self {
        Self::over(Arc::clone(&self.0.objects), Some(self.0.origin))
    }

    /// A copy of the objects, without a hook.
    #[must_use]
    pub fn fork(&self) -> Self {
        Self::over(Arc::new(self.0.objects.fork()), None)
    }

    /// The root.
    pub fn store(&self) -> Store {
        Store::new(self.client(), Path::default())
    }

    fn client(&self) -> Client {
        Client::new(format!("memory://{}", self.0.id), Backend::Memory(self.clone()))
    }

    pub(crate) fn objects(&self) -> Arc<dyn ObjectStore> {
        Arc::clone(&self.0.objects) as _
    }

    /// The same for all views.
    pub(crate) fn origin(&self) -> String {
        format!("memory://{}", self.0.origin)
    }

    /// A URL that [`Store::open`] resolves in this process while the store is in use.
    pub fn register(&self) -> String {
        let mut registered = REGISTERED.lock();
        registered.retain(|_, shared| shared.strong_count() > 0);
        registered.insert(self.0.id, Arc::downgrade(&self.0));
        format!("memory://{}", self.0.id)
    }

    /// Decides the fault of every later request from its kind and path.
    pub fn set_hook(&self, hook: impl Fn(Op, &str) -> Fault + Send + Sync + 'static) {
        *self.0.hook.lock() = Some(Arc::new(hook));
    }

    /// All paths, sorted.
    pub fn names(&self) -> Vec<String> {
        let paths = self.0.objects.list(None).map_ok(|object| object.location.to_string());
        now(paths.try_collect()).unwrap_or_default()
    }

    pub fn read(&self, path: &str) -> Option<Bytes> {
        now(now(self.0.objects.get(&path.into()))?.bytes())
    }

    /// Creates or replaces an object.
    pub fn write(&self, path: &str, bytes: Bytes) {
        now(self.0.objects.put(&path.into(), bytes.into()));
    }

    pub fn remove(&self, path: &str) {
        now(self.0.objects.delete(&path.into()));
    }

    pub(crate) async fn inject<T: Send + 'static>(
        self,
        op: Op,
        path: Path,
        work: Work<T>,
    ) -> object_store::Result<T> {
        let hook = self.0.hook.lock().clone();
        match hook.map_or(Fault::None, |hook| hook(op, path.as_ref())) {
            Fault::None => return work.await,
            Fault::Fail => {}
            Fault::Refuse => {
                let (path, source) = (path.to_string(), "injected refusal".into());
                return Err(object_store::Error::PermissionDenied { path, source });
            }
            Fault::Hang => std::future::pending().await,
            Fault::Delay(time) => return tokio::time::sleep(time).then(|()| work).await,
            Fault::LoseReply => drop(work.await),
            Fault::Late(time) => drop(tokio::spawn(tokio::time::sleep(time).then(|()| work))),
        }
        Err(failure("injected fault"))
    }
}

pub(crate) fn registered(id: &str) -> Option<Client> {
    let shared = REGISTERED.lock().get(&id.parse::<u64>().ok()?)?.upgrade()?;
    Some(Memory(shared).client())
}

fn now<T>(request: impl Future<Output = object_store::Result<T>>) -> Option<T> {
    request.now_or_never().expect("a store in memory never waits").ok()
}

/// A batch of `bytes`, or of just a header. Its header and CRC are valid; its records are filler.
pub fn batch(offset: i64, count: i32, epoch: i32, timestamp: i64, bytes: usize) -> Bytes {
    let body = vec![offset.to_le_bytes()[0]; bytes.saturating_sub(HEADER_BYTES)];
    let header = Header {
        base_offset: Offset(offset),
        leader_epoch: epoch,
        ..Header::new(count, timestamp)
    };
    [&header.seal(&body)[..], &body].concat().into()
}
