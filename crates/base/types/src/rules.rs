//! Protocol rules that tests can switch off, to prove that they notice a missing rule.

/// Declares a struct `Rules` with one flag per rule. All rules are on by default. `Rules::without` switches one off by
/// name.
#[macro_export]
macro_rules! switchable_rules {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// One flag per rule. `Rules::default()` has all of them on.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub struct Rules {
            $($(#[$doc])* pub $name: bool,)*
        }

        impl Default for Rules {
            fn default() -> Self {
                Rules { $($name: true,)* }
            }
        }

        impl Rules {
            /// The names of all rules.
            pub const NAMES: &'static [&'static str] = &[$(stringify!($name),)*];

            /// All rules except the named one. `None` if there is no such rule.
            pub fn without(name: &str) -> Option<Self> {
                let mut rules = Rules::default();
                match name {
                    $(stringify!($name) => rules.$name = false,)*
                    _ => return None,
                }
                Some(rules)
            }
        }
    };
}
