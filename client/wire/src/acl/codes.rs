//! The enumerations of an ACL, with Kafka's codes and names.
//!
//! Each table defines two enums. A client's is open, since a newer broker may send other codes. A broker's is closed,
//! so that it cannot store an ACL that it does not understand.

use std::fmt;

/// Defines an enum with Kafka's codes and names, which keeps codes that it does not know.
macro_rules! open {
    ($(#[$doc:meta])* $type:ident { $($variant:ident = $code:literal $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum $type {
            $(#[doc = concat!("Kafka's `", $name, "`.")] $variant,)*
            /// A code that this client does not know.
            Other(i8),
        }

        impl $type {
            #[doc(hidden)]
            pub fn from_code(code: i8) -> Self {
                match code {
                    $($code => Self::$variant,)*
                    other => Self::Other(other),
                }
            }

            #[doc(hidden)]
            pub fn code(self) -> i8 {
                match self {
                    $(Self::$variant => $code,)*
                    Self::Other(code) => code,
                }
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self {
                    $(Self::$variant => f.write_str($name),)*
                    Self::Other(code) => write!(f, "UNKNOWN({code})"),
                }
            }
        }
    };
}

/// Defines the open and the closed enum. The values in brackets are valid only in a filter.
macro_rules! coded {
    (
        $(#[$doc:meta])* $open:ident, $closed:ident $([$($filter:tt)*])?
        { $($variant:ident = $code:literal $name:literal,)* }
    ) => {
        open! { $(#[$doc])* $open { $($($filter)*,)? $($variant = $code $name,)* } }

        #[doc = concat!("The values of [`", stringify!($open), "`] that a stored ACL can have.")]
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $closed {
            $(#[doc = concat!("Kafka's `", $name, "`.")] $variant,)*
        }

        impl $closed {
            /// Kafka's code.
            #[inline]
            pub fn code(self) -> i8 {
                match self {
                    $(Self::$variant => $code,)*
                }
            }

            /// The value with this code, if there is one.
            pub fn from_code(code: i8) -> Option<Self> {
                match code {
                    $($code => Some(Self::$variant),)*
                    _ => None,
                }
            }
        }
    };
}

coded! {
    /// The kind of resource that an ACL protects.
    AclResourceType, ResourceType {
        Topic = 2 "TOPIC",
        Group = 3 "GROUP",
        Cluster = 4 "CLUSTER",
        TransactionalId = 5 "TRANSACTIONAL_ID",
        DelegationToken = 6 "DELEGATION_TOKEN",
        User = 7 "USER",
    }
}

coded! {
    /// How a resource name is matched. An ACL is `Literal`, where `*` is any name, or `Prefixed`. A filter may also be `Any`,
    /// for this name in either form, or `Match`, for every ACL that applies to this name.
    AclPattern, PatternType [Any = 1 "ANY", Match = 2 "MATCH"] {
        Literal = 3 "LITERAL",
        Prefixed = 4 "PREFIXED",
    }
}

coded! {
    /// What an ACL allows or denies.
    AclOperation, Operation {
        All = 2 "ALL",
        Read = 3 "READ",
        Write = 4 "WRITE",
        Create = 5 "CREATE",
        Delete = 6 "DELETE",
        Alter = 7 "ALTER",
        Describe = 8 "DESCRIBE",
        ClusterAction = 9 "CLUSTER_ACTION",
        DescribeConfigs = 10 "DESCRIBE_CONFIGS",
        AlterConfigs = 11 "ALTER_CONFIGS",
        IdempotentWrite = 12 "IDEMPOTENT_WRITE",
        CreateTokens = 13 "CREATE_TOKENS",
        DescribeTokens = 14 "DESCRIBE_TOKENS",
        TwoPhaseCommit = 15 "TWO_PHASE_COMMIT",
    }
}

coded! {
    /// Whether an ACL allows or denies. A denial takes precedence.
    AclPermission, Permission {
        Deny = 2 "DENY",
        Allow = 3 "ALLOW",
    }
}

impl Operation {
    /// Whether an ACL for this operation applies to `requested`. Only an Allow implies other operations.
    #[inline]
    pub fn covers(self, permission: Permission, requested: Self) -> bool {
        let implies = matches!(
            (self, requested),
            (Self::Read | Self::Write | Self::Delete | Self::Alter, Self::Describe)
                | (Self::AlterConfigs, Self::DescribeConfigs)
        );
        self == Self::All || self == requested || (implies && permission == Permission::Allow)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_survives_a_round_trip_even_if_it_is_unknown() {
        for code in i8::MIN..=i8::MAX {
            assert_eq!(AclResourceType::from_code(code).code(), code);
            assert_eq!(AclPattern::from_code(code).code(), code);
            assert_eq!(AclOperation::from_code(code).code(), code);
            assert_eq!(AclPermission::from_code(code).code(), code);
        }
        assert_eq!(AclOperation::from_code(99).to_string(), "UNKNOWN(99)");
    }
}
