//! Builder methods for the config structs, and the field that lets them grow.

/// The type of a config struct's last field. A program cannot construct it, so each literal ends in `..` and still compiles
/// when a field is added. `#[non_exhaustive]` would forbid such literals.
#[derive(Debug, Clone, Copy)]
pub struct Reserved(pub(crate) ());

/// One method for each field. `field` takes anything that converts to its type, and `some` to the type within its `Option`.
/// `size` takes the type itself, so that an integer literal compiles.
macro_rules! setters {
    ($config:ident: $($kind:ident $with:ident $field:ident: $type:ty,)*) => {
        impl $config {
            $(setters!(@$kind $config $with $field $type);)*
        }
    };
    (@field $config:ident $with:ident $field:ident $type:ty) => {
        #[doc = concat!("Sets [`", stringify!($config), "::", stringify!($field), "`].")]
        #[must_use]
        pub fn $with(mut self, $field: impl Into<$type>) -> Self {
            self.$field = $field.into();
            self
        }
    };
    (@size $config:ident $with:ident $field:ident $type:ty) => {
        #[doc = concat!("Sets [`", stringify!($config), "::", stringify!($field), "`].")]
        #[must_use]
        pub fn $with(mut self, $field: $type) -> Self {
            self.$field = $field;
            self
        }
    };
    (@some $config:ident $with:ident $field:ident $type:ty) => {
        #[doc = concat!("Sets [`", stringify!($config), "::", stringify!($field), "`].")]
        #[must_use]
        pub fn $with(mut self, $field: impl Into<$type>) -> Self {
            self.$field = Some($field.into());
            self
        }
    };
}

pub(crate) use setters;
