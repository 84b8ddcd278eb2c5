//! The enumerations of an ACL, with Kafka's wire codes. UNKNOWN, ANY and MATCH are not values of an ACL, only of a filter.

macro_rules! coded {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $code:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name {
            $($variant,)+
        }

        impl $name {
            pub fn code(self) -> i8 {
                match self {
                    $(Self::$variant => $code,)+
                }
            }

            pub fn from_code(code: i8) -> Option<Self> {
                match code {
                    $($code => Some(Self::$variant),)+
                    _ => None,
                }
            }
        }
    };
}

coded! {
    /// ACLs on delegation tokens and users are stored, but no request needs them.
    ResourceType {
        Topic = 2,
        Group = 3,
        Cluster = 4,
        TransactionalId = 5,
        DelegationToken = 6,
        User = 7,
    }
}

coded! {
    /// How an ACL's name is compared with a resource's.
    PatternType {
        Literal = 3,
        Prefixed = 4,
    }
}

coded! {
    Permission {
        Deny = 2,
        Allow = 3,
    }
}

coded! {
    Operation {
        All = 2,
        Read = 3,
        Write = 4,
        Create = 5,
        Delete = 6,
        Alter = 7,
        Describe = 8,
        ClusterAction = 9,
        DescribeConfigs = 10,
        AlterConfigs = 11,
        IdempotentWrite = 12,
        CreateTokens = 13,
        DescribeTokens = 14,
        TwoPhaseCommit = 15,
    }
}

impl Operation {
    /// Whether an ACL for this operation applies to `requested`. Only an Allow implies other operations.
    pub(super) fn covers(self, permission: Permission, requested: Self) -> bool {
        let implies = matches!(
            (self, requested),
            (Self::Read | Self::Write | Self::Delete | Self::Alter, Self::Describe)
                | (Self::AlterConfigs, Self::DescribeConfigs)
        );
        self == Self::All || self == requested || (implies && permission == Permission::Allow)
    }
}
