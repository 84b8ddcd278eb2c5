//! Decodes payloads straight into the buffers of Arrow arrays.
//!
//! Invariant: the buffers never hold more than [`BYTES_MAX`], so every offset fits in 32 bits.

use arrow_array::ArrayRef;
use jangbu_schemas::Schema;
use jangbu_schemas::typed::{Item, TooLarge, Visitor};

use crate::buffer::{Buffer, Values, position};
use crate::columns::{Columns, Plan};
use crate::field::{Field, Type};

/// The memory of one row, besides [`EXPANSION_MAX`] for each byte of its payload. Nulls, defaults
/// and the symbols of enums come from the schema, so a few bytes can stand for any amount.
const ROW_BYTES_MAX: usize = 16 << 20;
const EXPANSION_MAX: usize = 8;
const BYTES_MAX: usize = i32::MAX as usize;

/// Rows of [`Columns`] that have not become arrays yet.
#[derive(Debug)]
pub struct Builder {
    buffers: Buffers,
    rows: usize,
    bytes: usize,
    /// The bytes of a row without its text and items.
    row_bytes: usize,
    /// Whether the buffers may hold a part of the next row.
    is_torn: bool,
}

/// One buffer for each slot, and a last one for the rows themselves.
#[derive(Debug)]
struct Buffers {
    all: Vec<Buffer>,
    /// What the current row may still take.
    bytes_left: usize,
}

impl Builder {
    /// A builder without rows.
    pub fn new(columns: &Columns) -> Self {
        let (mut all, mut root) = (Vec::new(), Buffer::new(&Type::Struct(Vec::new())));
        let mut row_bytes = 0;
        for field in columns.fields() {
            root.children.push(all.len());
            row_bytes += add_buffers(field, &mut all);
        }
        all.push(root);
        let buffers = Buffers { all, bytes_left: 0 };
        Self { buffers, rows: 0, bytes: 0, row_bytes, is_torn: false }
    }

    /// Adds the row for a `body` from [`message_of`](crate::message_of). `plan` must be for `schema`
    /// and the builder's columns.
    ///
    /// # Errors
    /// If the body is malformed, or its row would exceed 16 MiB and 8 times its size. No row was added then.
    pub fn append(&mut self, plan: &Plan, schema: &Schema, body: &[u8]) -> Result<(), String> {
        if plan.slots + 1 != self.buffers.all.len() {
            return Err("the plan was made for other columns".to_owned());
        }
        self.roll_back();
        let bytes_max = body.len().saturating_mul(EXPANSION_MAX).saturating_add(ROW_BYTES_MAX);
        let bytes_max = bytes_max.min(BYTES_MAX.saturating_sub(self.bytes + self.row_bytes));
        (self.is_torn, self.buffers.bytes_left) = (true, bytes_max);
        let additional = schema
            .read(&plan.tree, body, self.rows, bytes_max, &mut self.buffers)
            .map_err(|violation| violation.to_string())?;
        if let Some(json) = additional {
            let slot = plan.additional.ok_or("a value fits no column")?;
            self.buffers.bytes(slot, self.rows, json.as_bytes()).map_err(|it| it.to_string())?;
        }
        self.is_torn = false;
        self.bytes += self.row_bytes + bytes_max - self.buffers.bytes_left;
        self.rows += 1;
        Ok(())
    }

    /// Adds a row of nulls. This is safe after an error or a contained panic in [`Self::append`].
    pub fn append_null(&mut self) {
        self.roll_back();
        self.bytes += self.row_bytes;
        self.rows += 1;
    }

    /// The number of rows.
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// The size of the arrays that [`Self::finish`] would return, about. It takes constant time.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Takes the rows as one array for each top-level column, of the type of [`Field::to_arrow`].
    pub fn finish(&mut self) -> Vec<ArrayRef> {
        self.roll_back();
        let (root, rows) = (self.buffers.all.len() - 1, self.rows);
        (self.rows, self.bytes) = (0, 0);
        self.buffers.all[root].resize(0);
        self.buffers.finish_children(root, rows)
    }

    #[inline]
    fn roll_back(&mut self) {
        if self.is_torn {
            self.buffers.truncate(self.buffers.all.len() - 1, self.rows);
            self.is_torn = false;
        }
    }
}

/// Adds the buffers of a column in the order of their slots. Returns its bytes in each row.
fn add_buffers(field: &Field, all: &mut Vec<Buffer>) -> usize {
    let slot = all.len();
    all.push(Buffer::new(&field.kind));
    let mut child_bytes = 0;
    for child in field.kind.children() {
        let child_slot = all.len();
        all[slot].children.push(child_slot);
        child_bytes += add_buffers(child, all);
    }
    all[slot].item_bytes = child_bytes;
    1 + match all[slot].values {
        Values::Struct => child_bytes,
        Values::Boolean(_) => 1,
        Values::Int(_) | Values::Float(_) | Values::Bytes(..) | Values::Items(_) => 4,
        Values::Long(_) | Values::Double(_) => 8,
        Values::Decimal(_) => 16,
    }
}

impl Buffers {
    #[inline]
    fn spend(&mut self, bytes: usize) -> Result<(), TooLarge> {
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or(TooLarge)?;
        Ok(())
    }

    /// Drops the rows from `rows` on, at every level. Returns the number of buffers that it visited.
    fn truncate(&mut self, slot: usize, rows: usize) -> usize {
        let buffer = &mut self.all[slot];
        buffer.resize(rows.min(buffer.valid.len()));
        let (rows, count) = (buffer.child_rows(rows), buffer.children.len());
        let mut visited = 1;
        for index in 0..count {
            visited += self.truncate(self.all[slot].children[index], rows);
        }
        visited
    }

    fn finish_children(&mut self, slot: usize, rows: usize) -> Vec<ArrayRef> {
        let children = self.all[slot].children.clone();
        children.into_iter().map(|child| self.finish(child, rows)).collect()
    }

    fn finish(&mut self, slot: usize, rows: usize) -> ArrayRef {
        self.all[slot].resize(rows);
        let children = self.finish_children(slot, self.all[slot].child_rows(rows));
        self.all[slot].finish(children).expect("the buffers were built for their types")
    }
}

#[cold]
fn wrong_type() -> ! {
    panic!("the plan was made for columns of other types")
}

impl Visitor for Buffers {
    #[inline]
    fn boolean(&mut self, slot: usize, row: usize, value: bool) {
        let Values::Boolean(values) = self.all[slot].begin(row) else { wrong_type() };
        values.push(value);
    }

    #[inline]
    fn integer(&mut self, slot: usize, row: usize, value: i64) {
        match (self.all[slot].begin(row), i32::try_from(value)) {
            (Values::Long(values), _) => values.push(value),
            (Values::Int(values), Ok(value)) => values.push(value),
            _ => wrong_type(),
        }
    }

    #[inline]
    fn float(&mut self, slot: usize, row: usize, value: f32) {
        match self.all[slot].begin(row) {
            Values::Float(values) => values.push(value),
            Values::Double(values) => values.push(value.into()),
            _ => wrong_type(),
        }
    }

    #[inline]
    fn double(&mut self, slot: usize, row: usize, value: f64) {
        let Values::Double(values) = self.all[slot].begin(row) else { wrong_type() };
        values.push(value);
    }

    #[inline]
    fn decimal(&mut self, slot: usize, row: usize, value: i128) {
        let Values::Decimal(values) = self.all[slot].begin(row) else { wrong_type() };
        values.push(value);
    }

    #[inline]
    fn bytes(&mut self, slot: usize, row: usize, value: &[u8]) -> Result<(), TooLarge> {
        self.spend(value.len())?;
        let Values::Bytes(offsets, bytes) = self.all[slot].begin(row) else { wrong_type() };
        bytes.extend_from_slice(value);
        offsets.push(i32::try_from(bytes.len()).map_err(|_| TooLarge)?);
        Ok(())
    }

    #[inline]
    fn open(&mut self, slot: usize, row: usize) {
        if !self.is_set(slot, row)
            && let Values::Items(offsets) = self.all[slot].begin(row)
        {
            offsets.push(offsets[row]);
        }
    }

    #[inline]
    fn item(&mut self, slot: usize) -> Result<Item, TooLarge> {
        self.spend(self.all[slot].item_bytes)?;
        let Values::Items(offsets) = &mut self.all[slot].values else { wrong_type() };
        let [.., start, end] = &mut offsets[..] else { wrong_type() };
        let item = Item { row: position(*end), index: position(*end - *start) };
        *end += 1;
        Ok(item)
    }

    #[inline]
    fn is_set(&self, slot: usize, row: usize) -> bool {
        self.all[slot].valid.len() > row
    }

    fn clear(&mut self, slot: usize, row: usize) -> Result<(), TooLarge> {
        // The work is charged too, since a payload can repeat it.
        let visited = if self.is_set(slot, row) { self.truncate(slot, row) } else { 1 };
        self.spend(visited)
    }
}
