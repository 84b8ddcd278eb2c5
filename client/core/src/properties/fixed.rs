//! Kafka's properties that have no setting here. Each is accepted only with a value that asks for what the client does anyway.

use super::problem::Fault;
use super::reader::Reader;
use super::value::{boolean, kafka_class};

/// Names, accepted values, and why other values cannot be honoured. Both lists are separated by spaces. `-` is the empty value,
/// and Kafka's classes have their simple names.
type Rule = (&'static str, &'static str, &'static str);

const VERIFIED: &str =
    "certificates and host names are always verified; trust the broker's CA with ssl.ca.location";
const RUSTLS: &str = "TLS is provided by rustls, with its default algorithms";
const NO_CLASSES: &str = "Java classes and librdkafka plugins cannot be loaded";
const OWN_LOGIN: &str = "only client credentials and token files are built in; pass a token callback to `Properties::with_sasl`";
const REFRESH: &str =
    "a token is replaced after 75 % of its lifetime, and requests have fixed retries";

/// These concern security, or where and whether records are written and read. A lenient build does not skip them.
const CRITICAL: &[Rule] = &[
    ("enable.ssl.certificate.verification", "true", VERIFIED),
    ("ssl.endpoint.identification.algorithm", "https", VERIFIED),
    (
        "ssl.keystore.type ssl.truststore.type",
        "PEM PKCS12 JKS",
        "stores must be PEM, PKCS#12 or JKS",
    ),
    ("ssl.crl.location", "-", "certificate revocation lists are not supported"),
    ("ssl.cipher.suites ssl.curves.list ssl.sigalgs.list ssl.provider ssl.providers", "-", RUSTLS),
    ("ssl.engine.location ssl.engine.factory.class ssl.secure.random.implementation", "-", RUSTLS),
    ("security.providers", "-", RUSTLS),
    ("ssl.engine.id", "dynamic", RUSTLS),
    ("ssl.keymanager.algorithm ssl.trustmanager.algorithm", "SunX509 PKIX", RUSTLS),
    ("ssl.ca.certificate.stores", "Root", "only the system's root store is read"),
    ("sasl.login.callback.handler.class", "- OAuthBearerLoginCallbackHandler", OWN_LOGIN),
    ("sasl.login.class sasl.client.callback.handler.class sasl.oauthbearer.config", "-", OWN_LOGIN),
    (
        "sasl.oauthbearer.jwt.retriever.class",
        "DefaultJwtRetriever ClientCredentialsJwtRetriever FileJwtRetriever",
        OWN_LOGIN,
    ),
    ("sasl.oauthbearer.grant.type", "client_credentials", OWN_LOGIN),
    ("sasl.oauthbearer.metadata.authentication.type", "none", OWN_LOGIN),
    ("enable.sasl.oauthbearer.unsecure.jwt", "false", OWN_LOGIN),
    ("sasl.oauthbearer.jwt.validator.class", "DefaultJwtValidator", NO_CLASSES),
    ("sasl.oauthbearer.sub.claim.name", "sub", "the client does not validate tokens"),
    ("sasl.oauthbearer.scope.claim.name", "scope", "the client does not validate tokens"),
    ("config.providers", "-", "${...} references are not resolved; set the values themselves"),
    ("interceptor.classes plugin.library.paths", "-", NO_CLASSES),
    ("bootstrap.controllers", "-", "the client connects only to brokers"),
    (
        "enable.gapless.guarantee",
        "false",
        "the producer continues after a failed batch; use a transaction",
    ),
    ("queuing.strategy", "fifo", "records are sent in order"),
    ("transaction.two.phase.commit.enable", "false", "two-phase commit is not supported"),
    ("group.protocol.type", "consumer", "groups have the protocol type consumer"),
    ("offset.store.method", "broker", "offsets are committed to the broker"),
    ("offset.store.path offset.store.sync.interval.ms", "", "offsets are committed to the broker"),
    ("topic.blacklist", "-", "topics cannot be hidden; narrow the subscription"),
    ("exclude.internal.topics", "true", "subscribe to internal topics by name"),
    ("enable.partition.eof", "false", "there is no end-of-partition event; check `Consumer::lag`"),
    ("share.acknowledgement.mode", "explicit", "a share consumer acknowledges nothing implicitly"),
];

const SERDE: &str = "keys and values are bytes; encode and decode them in the application";
const LOGGING: &str = "the client logs through `tracing`; configure its subscriber";
const METRICS: &str = "metrics are reported only to `Config::metrics`";
const VERSIONS: &str = "versions are always negotiated, within socket.connection.setup.timeout.ms";
const BACKOFF: &str = "all retries use retry.backoff.ms and retry.backoff.max.ms";
const METADATA: &str = "metadata is refreshed on errors, and after metadata.max.age.ms";
const STICKY: &str = "records without a key move to the next partition when a batch is closed";
const INTERNAL: &str = "it tunes a mechanism that this client does not have";

const HARMLESS: &[Rule] = &[
    (
        "key.serializer value.serializer",
        "ByteArraySerializer BytesSerializer ByteBufferSerializer StringSerializer",
        SERDE,
    ),
    (
        "key.deserializer value.deserializer",
        "ByteArrayDeserializer BytesDeserializer ByteBufferDeserializer StringDeserializer",
        SERDE,
    ),
    ("check.crcs", "true", "checksums are always verified"),
    (
        "client.dns.lookup",
        "use_all_dns_ips",
        "all addresses of a name are tried, without reverse lookups",
    ),
    ("broker.address.family", "any", "all addresses of a name are tried"),
    ("broker.address.ttl", "0", "a name is resolved for each connection"),
    ("socket.nagle.disable", "true", "TCP_NODELAY is always set"),
    ("socket.keepalive.enable", "false", "TCP keepalive is not used"),
    ("socket.max.fails", "1", "a connection is closed when a request times out"),
    (
        "socket.send.buffer.bytes socket.receive.buffer.bytes",
        "0",
        "the system sizes socket buffers",
    ),
    ("send.buffer.bytes receive.buffer.bytes", "-1", "the system sizes socket buffers"),
    ("connections.max.idle.ms", "0 -1", "there is no limit on idle time"),
    ("socket.connection.setup.timeout.max.ms", "", "the connect timeout does not grow"),
    ("default.api.timeout.ms", "", "calls are retried for request.timeout.ms"),
    ("max.block.ms", "", "`send` waits for buffer space; wrap it in `tokio::time::timeout`"),
    (
        "queue.buffering.max.messages",
        "0",
        "the buffer is limited in bytes; set queue.buffering.max.kbytes",
    ),
    ("batch.num.messages", "", "batches are limited in bytes; set batch.size"),
    ("queued.min.messages", "", "prefetching is limited in bytes; set queued.max.messages.kbytes"),
    ("delivery.report.only.error", "false", "every record has a `Delivery`"),
    ("sticky.partitioning.linger.ms", "", STICKY),
    ("partitioner.adaptive.partitioning.enable partitioner.rack.aware", "false", STICKY),
    ("partitioner.availability.timeout.ms", "0", STICKY),
    ("api.version.request", "true", VERSIONS),
    ("api.version.fallback.ms", "0", VERSIONS),
    ("api.version.request.timeout.ms broker.version.fallback", "", VERSIONS),
    (
        "metadata.recovery.strategy",
        "rebootstrap",
        "the client bootstraps again when no known broker is reachable",
    ),
    ("metadata.recovery.rebootstrap.trigger.ms metadata.max.idle.ms", "", METADATA),
    ("topic.metadata.refresh.fast.cnt topic.metadata.propagation.max.ms", "", METADATA),
    ("topic.metadata.refresh.sparse", "true", METADATA),
    ("metadata.cluster.check.enable", "false", INTERNAL),
    (
        "topic.metadata.refresh.fast.interval.ms reconnect.backoff.jitter.ms fetch.error.backoff.ms",
        "",
        BACKOFF,
    ),
    ("debug", "-", LOGGING),
    ("log_level log.queue log.thread.name log.connection.close", "", LOGGING),
    ("statistics.interval.ms", "0", METRICS),
    ("enable.metrics.push auto.include.jmx.reporter", "false", METRICS),
    ("metric.reporters", "-", METRICS),
    ("metrics.num.samples metrics.recording.level metrics.sample.window.ms", "", METRICS),
    (
        "builtin.features enabled_events enable.random.seed internal.termination.signal",
        "",
        INTERNAL,
    ),
    (
        "message.copy.max.bytes socket.blocking.max.ms queue.buffering.backpressure.threshold",
        "",
        INTERNAL,
    ),
    (
        "coordinator.query.interval.ms fetch.queue.backoff.ms consume.callback.max.messages",
        "",
        INTERNAL,
    ),
    (
        "produce.offset.report bootstrap.resolve.timeout.ms buffer.memory.allocation.strategy",
        "",
        INTERNAL,
    ),
    ("share.acquire.mode", "", "use `ShareConsumer::poll` or `poll_at_most`"),
];

const REGISTRY: &str =
    "the schema registry has its own `RegistryConfig`; remove this property and pass it there";

/// Prefixes of names, and why they cannot be honoured.
const FAMILIES: &[(&str, &str)] = &[
    ("sasl.kerberos.", "Kerberos (GSSAPI) is not supported"),
    ("sasl.oauthbearer.assertion.", OWN_LOGIN),
    ("sasl.login.refresh.", REFRESH),
    ("sasl.login.retry.", REFRESH),
    ("config.providers.", NO_CLASSES),
    ("schema.registry.", REGISTRY),
    ("basic.auth.", REGISTRY),
    ("bearer.auth.", REGISTRY),
];

pub(super) fn check(reader: &mut Reader<'_>) {
    for (rules, is_ignorable) in [(CRITICAL, false), (HARMLESS, true)] {
        for (names, accepted, reason) in rules {
            for name in names.split(' ') {
                if reader.raw(name).is_some_and(|value| !is_accepted(value.trim(), accepted)) {
                    reader.report(name, Fault::unsupported(reason).ignorable_if(is_ignorable));
                }
            }
        }
    }
}

pub(super) fn family(name: &str) -> Option<&'static str> {
    FAMILIES.iter().find(|(prefix, _)| name.starts_with(prefix)).map(|(_, reason)| *reason)
}

fn is_accepted(value: &str, accepted: &str) -> bool {
    accepted.split_whitespace().any(|it| match it {
        "-" => value.is_empty(),
        "true" | "false" => boolean(value).is_ok_and(|value| value == (it == "true")),
        _ => it.eq_ignore_ascii_case(kafka_class(value).unwrap_or(value)),
    })
}
