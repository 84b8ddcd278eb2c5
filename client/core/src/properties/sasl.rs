//! The SASL mechanism and its credentials, from librdkafka's properties or from `sasl.jaas.config`.

use super::Properties;
use super::connection::{PROTOCOL, Protocol};
use super::jaas::{self, Module};
use super::oauth::OAuth;
use super::problem::Fault;
use super::reader::{Found, Reader, name};
use super::value::{Parsed, choice, kafka_class};
#[cfg(feature = "sasl")]
use crate::Sasl;
use crate::Security;

const MECHANISM: [&str; 2] = ["sasl.mechanism", "sasl.mechanisms"];
const USER: &str = "sasl.username";
const PASSWORD: &str = "sasl.password";

#[derive(Clone, Copy, PartialEq)]
enum Mechanism {
    Plain,
    Scram256,
    Scram512,
    Bearer,
}

const MECHANISMS: [(&str, Mechanism); 4] = [
    ("PLAIN", Mechanism::Plain),
    ("SCRAM-SHA-256", Mechanism::Scram256),
    ("SCRAM-SHA-512", Mechanism::Scram512),
    ("OAUTHBEARER", Mechanism::Bearer),
];

struct Login<'a> {
    mechanism: Option<Found<Mechanism>>,
    module: Option<&'a Module>,
    user: Option<Found<&'a str>>,
    password: Option<Found<&'a str>>,
    oauth: OAuth<'a>,
}

pub(super) fn read(
    reader: &mut Reader<'_>,
    protocol: Option<Protocol>,
    properties: &Properties,
    security: &mut Security,
) {
    let module = reader.each(&[jaas::NAME], |_, text| match text.trim() {
        "" => Ok(None),
        text => jaas::parse(text).and_then(supported).map(Some),
    });
    let module = module.first().map(|found| &found.value);
    let (user, password) = (reader.text(&[USER]), reader.secret(&[PASSWORD]));
    let login = Login {
        mechanism: reader.find(&MECHANISM, mechanism),
        module,
        user: or_option(reader, user, module, "username"),
        password: or_option(reader, password, module, "password"),
        oauth: OAuth::read(reader, module),
    };
    match protocol {
        Some(Protocol { has_sasl: true, .. }) => login.apply(reader, properties, security),
        Some(_) => {
            let names = name(&login.mechanism).into_iter().chain(module.map(|_| jaas::NAME));
            let names = names.chain(login.password_names()).chain(login.oauth.names());
            reader.unused(names, "unless security.protocol is SASL_SSL or SASL_PLAINTEXT");
            #[cfg(feature = "sasl")]
            if properties.sasl.is_some() {
                let reason = "must be SASL_SSL or SASL_PLAINTEXT for `Properties::with_sasl`";
                reader.report(PROTOCOL, Fault::conflict(reason));
            }
        }
        None => {}
    }
}

/// The value of a property, or of the JAAS option with the same meaning.
pub(super) fn or_option<'a>(
    reader: &mut Reader<'_>,
    property: Option<Found<&'a str>>,
    module: Option<&'a Module>,
    option: &str,
) -> Option<Found<&'a str>> {
    let value = module.and_then(|module| module.options.get(option)).filter(|it| !it.is_empty());
    let option = value.map(|value| Found { name: jaas::NAME, value: value.as_str() });
    reader.agree(property.into_iter().chain(option), false)
}

fn mechanism(text: &str) -> Parsed<Mechanism> {
    if ["GSSAPI", "AWS_MSK_IAM"].iter().any(|it| it.eq_ignore_ascii_case(text)) {
        return Err(Fault::unsupported(
            "the mechanisms are PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER",
        ));
    }
    choice(text, &MECHANISMS)
}

/// Checks a login module's class and the names of its options. A name is not quoted: a stray quote makes one of a password.
fn supported(module: Module) -> Parsed<Module> {
    let is_known = |name: &str, value: &str| match kafka_class(&module.class) {
        Some("OAuthBearerLoginModule") => {
            OAuth::OPTIONS.contains(&name) || name.starts_with("extension_")
        }
        _ => matches!((name, value), ("username" | "password", _) | ("tokenauth", "false")),
    };
    let classes = ["PlainLoginModule", "ScramLoginModule", "OAuthBearerLoginModule"];
    if !kafka_class(&module.class).is_some_and(|class| classes.contains(&class)) {
        return Err(Fault::unsupported(&format!(
            "the login modules are Kafka's {}",
            classes.join(", ")
        )));
    }
    if !module.options.iter().all(|(name, value)| is_known(name, value)) {
        let oauth = OAuth::OPTIONS.join(", ");
        let reason =
            format!("the options are username and password, or for OAuth {oauth} and extension_*");
        return Err(Fault::unsupported(&reason));
    }
    Ok(module)
}

impl Login<'_> {
    fn password_names(&self) -> impl Iterator<Item = &'static str> {
        [name(&self.user), name(&self.password)]
            .into_iter()
            .flatten()
            .filter(|it| *it != jaas::NAME)
    }

    #[cfg(not(feature = "sasl"))]
    fn apply(&self, reader: &mut Reader<'_>, _: &Properties, _: &mut Security) {
        reader.report(PROTOCOL, Fault::feature("sasl"));
        self.oauth.check_feature(reader);
    }

    #[cfg(feature = "sasl")]
    fn apply(&self, reader: &mut Reader<'_>, properties: &Properties, security: &mut Security) {
        let sasl = match &properties.sasl {
            Some(sasl) => Some(self.check_given(reader, sasl)),
            None => self.credentials(reader),
        };
        security.sasl = sasl.map(|sasl| self.oauth.extend(reader, sasl));
    }

    #[cfg(feature = "sasl")]
    fn check_given(&self, reader: &mut Reader<'_>, sasl: &Sasl) -> Sasl {
        let given = mechanism(sasl.mechanism()).ok();
        let other = self.mechanism.filter(|found| Some(found.value) != given);
        let has_credentials =
            |module: &&Module| module.options.keys().any(|it| !it.starts_with("extension_"));
        let names =
            name(&other).into_iter().chain(self.module.filter(has_credentials).map(|_| jaas::NAME));
        for name in names.chain(self.password_names()).chain(self.oauth.provider_names()) {
            reader.report(name, Fault::conflict("conflicts with `Properties::with_sasl`"));
        }
        sasl.clone()
    }

    /// `None` only if a problem has been reported.
    #[cfg(feature = "sasl")]
    fn credentials(&self, reader: &mut Reader<'_>) -> Option<Sasl> {
        let Some(mechanism) = self.mechanism else {
            reader.require(&MECHANISM, "its default, GSSAPI, is not supported");
            return None;
        };
        let new: fn(String, String) -> Sasl = match mechanism.value {
            Mechanism::Plain => Sasl::plain,
            Mechanism::Scram256 => Sasl::scram_sha_256,
            Mechanism::Scram512 => Sasl::scram_sha_512,
            Mechanism::Bearer => {
                reader.unused(self.password_names(), "with OAUTHBEARER");
                self.check_module(reader, true);
                return self.oauth.credentials(reader);
            }
        };
        reader.unused(self.oauth.provider_names(), "unless sasl.mechanism is OAUTHBEARER");
        self.check_module(reader, false);
        for (name, found) in [(USER, self.user), (PASSWORD, self.password)] {
            if found.is_none() {
                reader.require(
                    &[name, jaas::NAME],
                    "the mechanism needs it, here or in sasl.jaas.config",
                );
            }
        }
        Some(new(self.user?.value.to_owned(), self.password?.value.to_owned()))
    }

    #[cfg(feature = "sasl")]
    fn check_module(&self, reader: &mut Reader<'_>, is_bearer: bool) {
        if self.module.is_some_and(|it| it.class.ends_with(".OAuthBearerLoginModule") != is_bearer)
        {
            reader.report(
                jaas::NAME,
                Fault::conflict("the login module does not match sasl.mechanism"),
            );
        }
    }
}
