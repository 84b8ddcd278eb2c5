//! Bounds the work and memory of one evaluation. The interpreter's own budget counts only iterations.
//!
//! The compiler passes operands through the functions here. Each charges for its argument and returns it unchanged.
//! A unit is about the work of reading one byte.
//!
//! Invariant: a loop is paid for before it starts, because `all` and `exists` continue after an error.

use std::cell::{Cell, RefCell};
use std::sync::{Arc, LazyLock};

use cel::common::ast::{Expr, LiteralValue};
use cel::common::types::{CelBytes, CelInt, CelList, CelMap, CelString, DYN_TYPE, INT_TYPE};
use cel::common::value::{CowVal, Val};
use cel::{Env, ExecutionError};
use tokio_util::sync::CancellationToken;

use super::coerce::{self, NUMBER, TIME};

/// Charges for a value that is compared or searched.
pub(super) const READ: &str = "@read";
/// Charges for a value that becomes part of a new one.
pub(super) const COPY: &str = "@copy";
/// Charges for a macro's range. The second argument is the cost of one iteration.
pub(super) const LOOP: &str = "@loop";

/// The units for one record.
const BUDGET: usize = 128 << 20;
/// Units for each copied byte, so that one evaluation copies at most 16 MiB.
const COPY_FACTOR: usize = 8;
/// The bytes that a value counts besides its content.
const VALUE_BYTES: usize = 32;
/// The units for evaluating a node of the expression.
const NODE_COST: usize = 64;
/// An evaluation checks whether it is abandoned after this many units.
const CHECK_UNITS: usize = 1 << 20;

thread_local! {
    /// `None` once the budget is exceeded. All evaluations share the interpreter's functions, so those cannot hold it.
    static LEFT: Cell<Option<usize>> = const { Cell::new(None) };
    /// Cancelled once nobody waits for what this thread evaluates.
    static ABANDONED: RefCell<CancellationToken> = RefCell::default();
}

static ENVIRONMENT: LazyLock<Arc<Env>> = LazyLock::new(|| {
    let mut env = Env::stdlib();
    let declared = [
        env.add_extension(cel::extensions::strings),
        env.add_overload(READ, READ, vec![DYN_TYPE], read),
        env.add_overload(COPY, COPY, vec![DYN_TYPE], copy),
        env.add_overload(NUMBER, NUMBER, vec![DYN_TYPE], coerce::number),
        env.add_overload(TIME, TIME, vec![DYN_TYPE], coerce::time),
        env.add_overload(LOOP, LOOP, vec![DYN_TYPE, INT_TYPE], iterate),
    ];
    declared.into_iter().collect::<Result<(), _>>().expect("the names are distinct");
    Arc::new(env)
});

/// CEL's functions and those that the compiler inserts.
pub(super) fn environment() -> Arc<Env> {
    Arc::clone(&ENVIRONMENT)
}

/// Makes the evaluations on this thread fail once `abandoned` is cancelled.
pub(in crate::v1::records) fn stop_at(abandoned: CancellationToken) {
    ABANDONED.set(abandoned);
}

/// Runs one evaluation with a full budget.
pub(super) fn run<T>(evaluate: impl FnOnce() -> T) -> Result<T, String> {
    LEFT.set(Some(BUDGET));
    let result = evaluate();
    LEFT.get()
        .map(|_| result)
        .ok_or_else(|| "the filter exceeds the cost limit for one record".into())
}

/// Takes `cost()` units. It is not called once the budget is exceeded.
pub(super) fn charge(cost: impl FnOnce() -> usize) -> Result<(), ExecutionError> {
    let before = LEFT.get();
    let left = before.and_then(|left| left.checked_sub(cost()));
    let is_due = left.map(|left| left / CHECK_UNITS) != before.map(|left| left / CHECK_UNITS);
    LEFT.set(left.filter(|_| !is_due || !ABANDONED.with_borrow(CancellationToken::is_cancelled)));
    LEFT.get().map(drop).ok_or_else(|| ExecutionError::InternalError(String::new()))
}

/// The units for evaluating `node` once, without its operands.
pub(super) fn node_cost(node: &Expr) -> usize {
    let bytes = match node {
        Expr::Literal(LiteralValue::String(text)) => text.len(),
        Expr::Literal(LiteralValue::Bytes(bytes)) => bytes.len(),
        Expr::Ident(name) => name.len(),
        Expr::Select(select) => select.field.len(),
        Expr::List(list) => list.elements.len() * VALUE_BYTES,
        Expr::Map(map) => (map.entries.len() + 1) * 4 * VALUE_BYTES,
        _ => 0,
    };
    NODE_COST + COPY_FACTOR * bytes
}

fn bytes_of(value: &dyn Val) -> usize {
    let content = if let Some(text) = value.downcast_ref::<CelString<'_>>() {
        text.len()
    } else if let Some(bytes) = value.downcast_ref::<CelBytes<'_>>() {
        bytes.len()
    } else if let Some(list) = value.downcast_ref::<CelList<'_>>() {
        list.inner().iter().map(|each| bytes_of(each.as_ref())).sum()
    } else if let Some(map) = value.downcast_ref::<CelMap<'_>>() {
        map.inner().iter().map(|(key, each)| bytes_of(key.inner()) + bytes_of(each.as_ref())).sum()
    } else {
        0
    };
    VALUE_BYTES + content
}

pub(super) fn read<'b, 'v>(
    mut args: Vec<CowVal<'b, 'v>>,
) -> Result<CowVal<'b, 'v>, ExecutionError> {
    let value = args.swap_remove(0);
    charge(|| bytes_of(value.as_ref()))?;
    Ok(value)
}

fn copy<'b, 'v>(mut args: Vec<CowVal<'b, 'v>>) -> Result<CowVal<'b, 'v>, ExecutionError> {
    let value = args.swap_remove(0);
    charge(|| COPY_FACTOR * bytes_of(value.as_ref()))?;
    Ok(value)
}

fn iterate<'b, 'v>(mut args: Vec<CowVal<'b, 'v>>) -> Result<CowVal<'b, 'v>, ExecutionError> {
    let count = |number: &CelInt| usize::try_from(*number.inner()).unwrap_or(usize::MAX);
    let step = args[1].downcast_ref::<CelInt>().map_or(usize::MAX, count);
    let range = args.swap_remove(0);
    charge(|| {
        let items = range.as_sizer().map_or(0, |sizer| count(&sizer.size()));
        // The interpreter copies each item, but keeps only one.
        items.saturating_mul(step).saturating_add(2 * bytes_of(range.as_ref()))
    })?;
    Ok(range)
}
