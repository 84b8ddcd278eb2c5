//! Builds typed settings from Kafka's property names, in the spelling of the Java client or of librdkafka.
//!
//! Invariants:
//! - Every property is applied, asks for what the client does anyway, or is reported.
//! - No message or `Debug` output has a property's value, except the path of a file that cannot be used.
//!
//! Not here: the mapping (`properties/{connection,producer,consumer,tls,sasl}.rs`) and what has none (`properties/fixed.rs`).

mod connection;
mod consumer;
mod fixed;
mod jaas;
mod oauth;
mod problem;
mod producer;
mod reader;
mod sasl;
#[cfg(feature = "properties")]
mod syntax;
#[cfg(test)]
mod tests;
mod tls;
mod unknown;
mod value;

use std::fmt;

pub use problem::{PropertiesError, PropertyProblem, PropertyProblemKind};
use reader::Reader;

use crate::{Client, Config, ConsumerConfig, ProducerConfig, Security, TransactionConfig};

/// Kafka client properties, with the names and values of the Java client or of librdkafka.
///
/// ```no_run
/// use jangbu_client::Properties;
///
/// # async fn example() -> jangbu_client::Result<()> {
/// let settings = Properties::from_file("client.properties")?.set("linger.ms", "20").build()?;
/// let client = settings.connect().await?;
/// let producer = client.producer(settings.producer.clone());
/// # Ok(())
/// # }
/// ```
///
/// `bootstrap.servers` is required. Any other property that is not set has this crate's default, so only committed records are
/// read, and the offset reset is [`OffsetReset::Auto`](crate::OffsetReset::Auto). Keys are partitioned as in the Java client, unless
/// [`Properties::with_librdkafka_defaults`] is called. `MIGRATING.md` lists the supported properties.
#[derive(Clone, Default)]
pub struct Properties {
    entries: Vec<Entry>,
    has_librdkafka_defaults: bool,
    #[cfg(feature = "sasl")]
    sasl: Option<crate::Sasl>,
}

#[derive(Clone)]
struct Entry {
    name: String,
    value: String,
    /// Where it starts, if it was parsed from text.
    line: Option<usize>,
}

/// The typed settings that [`Properties`] describe. They can be changed before use.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Settings {
    /// For [`Client::connect_with`].
    pub config: Config,
    /// For [`Client::connect_with`].
    pub security: Security,
    /// For [`Client::producer`].
    pub producer: ProducerConfig,
    /// For [`Client::consumer`]. It has a group if `group.id` is set.
    pub consumer: ConsumerConfig,
    /// For [`Client::transactional_producer`], if `transactional.id` is set. It has its own copy of `producer`.
    pub transaction: Option<TransactionConfig>,
    /// `enable.auto.commit=false`, for a group config that the program makes.
    pub(crate) is_auto_commit_off: bool,
}

impl Settings {
    /// Connects with `config` and `security`. A producer or consumer of that client whose own config has no partitioner or
    /// commit mode uses the one here, because losing those would misplace or skip records. The same holds for
    /// `enable.auto.commit=false`, unless the group has another id than `group.id`, or another interval than the default.
    ///
    /// # Errors
    /// Those of [`Client::connect_with`].
    pub async fn connect(&self) -> crate::Result<Client> {
        let client = Client::connect_with(self.config.clone(), self.security.clone()).await?;
        Ok(client.inheriting(self))
    }

    /// The same with [`Client::lazy`].
    pub fn lazy(&self) -> Client {
        Client::lazy(self.config.clone(), self.security.clone()).inheriting(self)
    }
}

impl Properties {
    /// No properties.
    pub fn new() -> Self {
        Self::default()
    }

    /// Parses the text of a Java `.properties` file. The last of several lines with one name counts, and unescaped white space
    /// at the end of a value is removed.
    ///
    /// # Errors
    /// Lists the lines with a NUL, an invalid `\u` escape, or an invisible character in a name.
    #[cfg(feature = "properties")]
    pub fn parse(text: &str) -> Result<Self, PropertiesError> {
        let mut properties = Self::new();
        for entry in syntax::parse(text)? {
            properties.insert(entry);
        }
        Ok(properties)
    }

    /// Reads and parses a file in UTF-8, ISO 8859-1, or UTF-16 with a byte order mark. Paths in it are relative to the working
    /// directory, as in Kafka.
    ///
    /// # Errors
    /// [`Error::Invalid`](crate::Error::Invalid) if it cannot be read or parsed, mixes encodings, or is larger than 1 MiB.
    #[cfg(feature = "properties")]
    pub fn from_file(path: impl AsRef<std::path::Path>) -> crate::Result<Self> {
        let path = path.as_ref();
        let failed = |reason: &dyn fmt::Display| {
            crate::Error::Invalid(format!("cannot read {}: {reason}", path.display()))
        };
        let text = syntax::read(path).map_err(|error| failed(&error))?;
        Self::parse(&text).map_err(|error| failed(&error))
    }

    /// Sets a property, and replaces an earlier value of the same name.
    #[must_use]
    pub fn set(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.extend([(name, value)]);
        self
    }

    /// The value that is set under exactly this name.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.entries.iter().find(|entry| entry.name == name).map(|entry| entry.value.as_str())
    }

    /// The names and values, in the order in which they were set.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.entries.iter().map(|entry| (entry.name.as_str(), entry.value.as_str()))
    }

    /// The class and the options of `sasl.jaas.config`, if it is set. For the `jangbu` binary; not part of the stable API.
    ///
    /// # Errors
    /// If the value is not a single login module.
    #[doc(hidden)]
    pub fn login_module(&self) -> Result<Option<(String, Self)>, PropertiesError> {
        let text = self.get(jaas::NAME).filter(|text| !text.trim().is_empty());
        match text.map(jaas::parse).transpose() {
            Ok(module) => Ok(module.map(|it| (it.class, it.options.into_iter().collect()))),
            Err(fault) => PropertiesError::check(vec![fault.of(jaas::NAME)]).map(|()| None),
        }
    }

    /// Removes a property and returns its value, for example one that the application handles itself.
    pub fn remove(&mut self, name: &str) -> Option<String> {
        let index = self.entries.iter().position(|entry| entry.name == name)?;
        Some(self.entries.remove(index).value)
    }

    /// Uses librdkafka's defaults for these properties if they are not set:
    ///
    /// | Property | Value |
    /// |---|---|
    /// | `partitioner` | `consistent_random` (CRC-32) |
    /// | `partition.assignment.strategy` | `range,roundrobin` |
    /// | `message.timeout.ms` | `300000` |
    ///
    /// The producer stays idempotent, and buffer sizes and other timeouts keep this crate's defaults.
    #[must_use]
    pub fn with_librdkafka_defaults(self) -> Self {
        Self { has_librdkafka_defaults: true, ..self }
    }

    /// Logs in with credentials that properties cannot express, such as a token callback. `security.protocol` must still select
    /// SASL, and no property may give other credentials.
    #[must_use]
    #[cfg(feature = "sasl")]
    pub fn with_sasl(self, sasl: crate::Sasl) -> Self {
        Self { sasl: Some(sasl), ..self }
    }

    /// Converts the properties. It reads the certificates and keys that they name, but uses no network.
    ///
    /// # Errors
    /// Lists every property that is unknown, invalid, missing, in conflict with another, or not supported in this build.
    pub fn build(&self) -> Result<Settings, PropertiesError> {
        let (settings, problems) = self.convert(Reader::new(&self.entries));
        PropertiesError::check(problems).map(|()| settings)
    }

    /// Like [`Properties::build`], but skips unknown and unsupported properties where that is harmless, and returns those.
    ///
    /// # Errors
    /// Lists the problems that are not [ignorable](PropertyProblem::is_ignorable).
    pub fn build_lenient(&self) -> Result<(Settings, Vec<PropertyProblem>), PropertiesError> {
        let (settings, problems) = self.convert(Reader::new(&self.entries));
        let (ignored, fatal) = problems.into_iter().partition(PropertyProblem::is_ignorable);
        PropertiesError::check(fatal).map(|()| (settings, ignored))
    }

    fn convert(&self, mut reader: Reader<'_>) -> (Settings, Vec<PropertyProblem>) {
        let settings = self.read(&mut reader);
        fixed::check(&mut reader);
        (settings, reader.finish())
    }

    fn read(&self, reader: &mut Reader<'_>) -> Settings {
        let mut settings = Settings {
            config: Config::default(),
            security: Security::default(),
            producer: ProducerConfig::default(),
            consumer: ConsumerConfig::default(),
            transaction: None,
            is_auto_commit_off: false,
        };
        let protocol = connection::read(reader, &mut settings.config);
        tls::read(reader, protocol, &mut settings.security);
        sasl::read(reader, protocol, self, &mut settings.security);
        producer::read(reader, self.has_librdkafka_defaults, &mut settings);
        consumer::read(reader, self.has_librdkafka_defaults, &mut settings);
        settings
    }

    fn insert(&mut self, entry: Entry) {
        self.remove(&entry.name);
        self.entries.push(entry);
    }
}

impl<K: Into<String>, V: Into<String>> Extend<(K, V)> for Properties {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, pairs: I) {
        for (name, value) in pairs {
            self.insert(Entry { name: name.into(), value: value.into(), line: None });
        }
    }
}

impl<K: Into<String>, V: Into<String>> FromIterator<(K, V)> for Properties {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> Self {
        let mut properties = Self::new();
        properties.extend(pairs);
        properties
    }
}

#[cfg(feature = "properties")]
impl std::str::FromStr for Properties {
    type Err = PropertiesError;

    fn from_str(text: &str) -> Result<Self, PropertiesError> {
        Self::parse(text)
    }
}

/// Shows only names, because the value of an unknown property may be a secret.
impl fmt::Debug for Properties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.entries.iter().map(unknown::label).collect();
        f.debug_struct("Properties")
            .field("names", &names)
            .field("has_librdkafka_defaults", &self.has_librdkafka_defaults)
            .finish_non_exhaustive()
    }
}
