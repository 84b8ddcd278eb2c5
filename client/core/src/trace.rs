//! W3C Trace Context in record headers, for `tracing` spans that have an OpenTelemetry layer.
//!
//! Invariants:
//! - Without that layer, no record is changed, even if another crate has turned the feature on.
//! - A record that has a valid `traceparent` is sent as it is.
//!
//! The SDK's propagator is not used, because it would add the whole SDK to the dependencies for two headers.

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use opentelemetry::Context;
use opentelemetry::trace::{SpanContext, SpanId, TraceContextExt, TraceFlags, TraceId};
use tracing::Span;
use tracing_opentelemetry::{OpenTelemetrySpanExt, get_otel_context};
use tracing_subscriber::Registry;
use tracing_subscriber::registry::LookupSpan;

use crate::{Received, Record, logging};

const PARENT: &str = "traceparent";
const STATE: &str = "tracestate";
/// The specification's 32 members, each with a key and a value of 256 characters.
const STATE_BYTES_MAX: usize = 32 * (2 * 256 + 2);

/// The records with the context of the current span. They are copied only if there is one.
pub(crate) fn inject(records: &[Record]) -> Cow<'_, [Record]> {
    let Some(context) = current() else { return records.into() };
    let (trace, span) = (context.trace_id(), context.span_id());
    let flags = context.trace_flags() & TraceFlags::SAMPLED;
    let parent = bytes::Bytes::from(format!("00-{trace}-{span}-{flags:02x}"));
    let state = bytes::Bytes::from(context.trace_state().header());
    let traced = |mut record: Record| {
        if parse_parent(&record).is_some() {
            return record;
        }
        record.headers.retain(|header| header.name != PARENT && header.name != STATE);
        let record = record.with_header(PARENT, parent.clone());
        if state.is_empty() { record } else { record.with_header(STATE, state.clone()) }
    };
    records.iter().cloned().map(traced).collect()
}

/// The context of the innermost span that the layer has. Its filter may exclude the current one.
fn current() -> Option<SpanContext> {
    let context = Span::current().with_subscriber(|(id, dispatch)| {
        get_otel_context(id, dispatch).or_else(|| {
            // The layer activates the context of each span that is entered. This saves the search without a layer.
            Context::map_current(Context::has_active_span).then_some(())?;
            let mut outer = dispatch.downcast_ref::<Registry>()?.span(id)?.scope().skip(1);
            outer.find_map(|span| get_otel_context(&span.id(), dispatch))
        })
    })??;
    Some(context.span().span_context().clone()).filter(SpanContext::is_valid)
}

/// The last header of this name, if it is text.
fn text<'a>(record: &'a Record, name: &str) -> Option<&'a str> {
    str::from_utf8(record.header(name)?).ok()
}

/// `VERSION-TRACE-SPAN-FLAGS` in lower-case hexadecimal. Versions after 0 may append fields.
fn parse_parent(record: &Record) -> Option<(TraceId, SpanId, TraceFlags)> {
    let mut fields = text(record, PARENT)?.trim().split('-');
    let mut next = |length: usize| {
        let is_hex = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        fields.next().filter(|field| field.len() == length && field.bytes().all(is_hex))
    };
    let (version, trace, span, flags) = (next(2)?, next(32)?, next(16)?, next(2)?);
    let (trace, span) = (TraceId::from_hex(trace).ok()?, SpanId::from_hex(span).ok()?);
    let flags = TraceFlags::new(u8::from_str_radix(flags, 16).ok()?) & TraceFlags::SAMPLED;
    let is_known = version != "ff" && (version != "00" || fields.next().is_none());
    (is_known && trace != TraceId::INVALID && span != SpanId::INVALID)
        .then_some((trace, span, flags))
}

impl Record {
    /// The context of the span that sent it, as the parent or a link for a span of your own. `None` if its `traceparent` is
    /// missing or malformed. A malformed `tracestate` is left out.
    pub fn trace_context(&self) -> Option<Context> {
        let (trace, span, flags) = parse_parent(self)?;
        let state = text(self, STATE).filter(|state| state.len() <= STATE_BYTES_MAX);
        let state = state.and_then(|state| state.parse().ok()).unwrap_or_default();
        let sender = SpanContext::new(trace, span, flags, true, state);
        Some(Context::new().with_remote_span_context(sender))
    }
}

impl Received {
    /// A span for processing it, whose parent is the span that sent it, or else the current span. It has the target
    /// `jangbu_client::trace`, the level `INFO`, and OpenTelemetry's messaging attributes.
    pub fn span(&self) -> Span {
        let span = logging::info_span!(
            "process",
            otel.name = format_args!("process {}", self.topic),
            otel.kind = "consumer",
            messaging.system = "kafka",
            "messaging.operation.type" = "process",
            messaging.operation.name = "process",
            messaging.destination.name = &*self.topic,
            messaging.destination.partition.id = %self.partition,
            messaging.kafka.offset = self.offset,
        );
        if !span.is_disabled()
            && let Some(sender) = self.record.trace_context()
        {
            // It fails only if no layer has the span.
            let _ = span.set_parent(sender);
        }
        span
    }
}
