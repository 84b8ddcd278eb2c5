//! Checks a parsed expression, finds the fields that it reads, and inserts the calls that meter it.
//!
//! Inserted names begin with `@`, which no expression can spell.

use std::fmt;

use cel::common::ast::{
    CallExpr, ComprehensionExpr, EntryExpr, Expr, LiteralValue, operators as op,
};
use cel::{Context, IdedExpr};

use super::coerce::{self, string_literal};
use super::meter::{self, COPY, LOOP, READ};
use super::pattern::Patterns;
use super::syntax::{self, DEPTH_MAX, FUNCTIONS, METHODS, TYPES};
use super::variables::{PUBLIC_NAMES, Uses};

const ARITHMETIC: [&str; 6] =
    [op::ADD, op::SUBSTRACT, op::MULTIPLY, op::DIVIDE, op::MODULO, op::NEGATE];
/// These pass their operands on, or take only booleans.
const CONTROL: [&str; 5] =
    [op::CONDITIONAL, op::LOGICAL_AND, op::LOGICAL_OR, op::LOGICAL_NOT, op::NOT_STRICTLY_FALSE];
const COMPARISONS: [&str; 7] = [
    op::EQUALS,
    op::NOT_EQUALS,
    op::LESS,
    op::LESS_EQUALS,
    op::GREATER,
    op::GREATER_EQUALS,
    op::IN,
];
const PREDICATES: [&str; 4] = ["contains", "endsWith", "matches", "startsWith"];

/// An expression that is ready to run.
pub(super) struct Program {
    pub(super) expression: IdedExpr,
    /// The functions, without variables.
    pub(super) context: Context<'static, 'static>,
    pub(super) uses: Uses,
    /// The fields that it names, each as its variable and the names below that.
    pub(super) paths: Vec<Vec<String>>,
}

impl fmt::Debug for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Program").field("uses", &self.uses).finish_non_exhaustive()
    }
}

impl Program {
    /// The stack that this needs grows with the length of `source`.
    pub(super) fn compile(source: &str) -> Result<Self, String> {
        let mut expression = syntax::parse(source)?;
        let is_condition = may_be_bool(&expression);
        let mut compiler = Compiler {
            source,
            context: Context::with_env(meter::environment()),
            patterns: Patterns::default(),
            uses: Uses::default(),
            paths: Vec::new(),
            locals: Vec::new(),
            cost: 0,
        };
        compiler.visit(&mut expression, 1)?;
        if !is_condition {
            return Err(
                "the expression at line 1, column 1 is not a condition; compare it with something"
                    .to_owned(),
            );
        }
        Ok(Self {
            expression,
            context: compiler.context,
            uses: compiler.uses,
            paths: compiler.paths,
        })
    }
}

struct Compiler<'a> {
    source: &'a str,
    context: Context<'static, 'static>,
    patterns: Patterns,
    uses: Uses,
    paths: Vec<Vec<String>>,
    /// The variables of the enclosing macros.
    locals: Vec<String>,
    /// Of evaluating each visited node once.
    cost: usize,
}

impl Compiler<'_> {
    fn visit(&mut self, node: &mut IdedExpr, depth: u16) -> Result<(), String> {
        self.visit_path(node, depth, Vec::new(), true)
    }

    /// `path` holds the fields that are selected from `node`, the last first. Unless `is_read`, the last one only has to exist.
    fn visit_path(
        &mut self,
        node: &mut IdedExpr,
        depth: u16,
        mut path: Vec<String>,
        is_read: bool,
    ) -> Result<(), String> {
        if depth > DEPTH_MAX {
            return Err(syntax::too_deep());
        }
        let depth = depth + 1;
        self.cost += meter::node_cost(&node.expr);
        match &mut node.expr {
            Expr::Literal(_) => Ok(()),
            Expr::Ident(name) => self.identifier(name, &path, is_read),
            Expr::Select(select) if select.test => {
                self.visit_path(&mut select.operand, depth, vec![select.field.clone()], false)
            }
            Expr::Select(select) => {
                path.push(select.field.clone());
                self.visit_path(&mut select.operand, depth, path, is_read)
            }
            Expr::Call(call) => match call.args.as_mut_slice() {
                [operand, index] if call.func_name == op::INDEX => {
                    self.operand(index, depth, READ)?;
                    let Some(field) = string_literal(index) else {
                        return self.visit(operand, depth);
                    };
                    path.push(field.to_owned());
                    self.visit_path(operand, depth, path, is_read)
                }
                _ => self.call(call, depth),
            },
            Expr::List(list) => {
                list.elements.iter_mut().try_for_each(|each| self.operand(each, depth, COPY))
            }
            Expr::Map(map) => map.entries.iter_mut().try_for_each(|each| match &mut each.expr {
                EntryExpr::MapEntry(entry) => {
                    self.operand(&mut entry.key, depth, COPY)?;
                    self.operand(&mut entry.value, depth, COPY)
                }
                EntryExpr::StructField(_) => Err(no_messages()),
            }),
            Expr::Comprehension(comprehension) => self.comprehension(comprehension, depth),
            Expr::Struct(_) | Expr::Unspecified => Err(no_messages()),
        }
    }

    fn identifier(&mut self, name: &str, path: &[String], is_read: bool) -> Result<(), String> {
        if self.locals.iter().any(|local| local == name) {
            return Ok(());
        }
        if self.uses.add(name, path.iter().rev(), is_read) {
            let whole: Vec<_> =
                [name.to_owned()].into_iter().chain(path.iter().rev().cloned()).collect();
            if !path.is_empty() && !self.paths.contains(&whole) {
                self.paths.push(whole);
            }
            return Ok(());
        }
        // No type can be subtracted, so `value.order-type` means a field.
        if TYPES.contains(&name) && !syntax::follows_hyphen(self.source, name) {
            return Ok(());
        }
        Err(syntax::unknown(self.source, "variable", name, PUBLIC_NAMES))
    }

    /// Visits `node` and passes its value through the function `charge`.
    fn operand(&mut self, node: &mut IdedExpr, depth: u16, charge: &str) -> Result<(), String> {
        self.visit(node, depth)?;
        // The interpreter recognizes a macro's accumulator and appends in place only if both operands are left as they are.
        match &node.expr {
            Expr::Literal(_) | Expr::List(_) | Expr::Map(_) => {}
            Expr::Ident(name) if name.starts_with('@') && self.locals.contains(name) => {}
            _ => wrap(node, charge, None),
        }
        Ok(())
    }

    fn call(&mut self, call: &mut CallExpr, depth: u16) -> Result<(), String> {
        let is_comparison = COMPARISONS.contains(&call.func_name.as_str());
        let mut conversions = coerce::adapt(call, is_comparison, &self.locals)?.into_iter();
        let name = call.func_name.as_str();
        let is_operator =
            [&ARITHMETIC[..], &CONTROL, &COMPARISONS].iter().any(|all| all.contains(&name));
        let (kind, known): (_, &[&str]) =
            if call.target.is_some() { ("method", &METHODS) } else { ("function", &FUNCTIONS) };
        if !is_operator && !known.contains(&name) {
            return Err(syntax::unknown(self.source, kind, name, known));
        }
        if name == "matches" {
            return self.matches(call, depth);
        }
        let is_bounded_by_literal = [op::EQUALS, op::NOT_EQUALS].contains(&name)
            && call.args.iter().any(|each| matches!(each.expr, Expr::Literal(_)));
        let is_free = CONTROL.contains(&name) || is_bounded_by_literal;
        let only_reads = is_comparison || PREDICATES.contains(&name) || name == "size";
        for operand in call.target.as_deref_mut().into_iter().chain(&mut call.args) {
            if let Some(conversion) = conversions.next().flatten() {
                self.operand(operand, depth, conversion)?;
            } else if is_free {
                self.visit(operand, depth)?;
            } else {
                self.operand(operand, depth, if only_reads { READ } else { COPY })?;
            }
        }
        Ok(())
    }

    /// Replaces the call by one of a function that holds the compiled pattern.
    fn matches(&mut self, call: &mut CallExpr, depth: u16) -> Result<(), String> {
        let position = syntax::position(self.source, "matches", call.target.is_some());
        if let Some(target) = call.target.take() {
            call.args.insert(0, *target);
        }
        let pattern = call.args.pop();
        let (Some(pattern), [text]) =
            (pattern.as_ref().and_then(string_literal), call.args.as_mut_slice())
        else {
            return Err(format!("'matches'{position} needs a string literal as its pattern"));
        };
        self.visit(text, depth)?;
        let (name, function) = (self.patterns.compile(pattern))
            .map_err(|reason| format!("the pattern of 'matches'{position} {reason}"))?;
        self.context.add_function(&name, function).map_err(|error| error.to_string())?;
        call.func_name = name;
        Ok(())
    }

    fn comprehension(&mut self, each: &mut ComprehensionExpr, depth: u16) -> Result<(), String> {
        self.visit(&mut each.iter_range, depth)?;
        self.visit(&mut each.accu_init, depth)?;
        let (outer, before) = (self.locals.len(), self.cost);
        self.locals.extend([each.accu_var.clone(), each.iter_var.clone()]);
        for part in [&mut each.loop_cond, &mut each.loop_step, &mut each.result] {
            self.visit(part, depth)?;
        }
        self.locals.truncate(outer);
        let step = i64::try_from(self.cost - before + each.iter_var.len()).unwrap_or(i64::MAX);
        wrap(&mut each.iter_range, LOOP, Some(LiteralValue::Int(step.into())));
        Ok(())
    }
}

fn no_messages() -> String {
    "message literals are not supported; use a map".to_owned()
}

fn wrap(node: &mut IdedExpr, function: &str, argument: Option<LiteralValue>) {
    let id = node.id;
    let mut args = vec![std::mem::take(node)];
    args.extend(argument.map(|literal| IdedExpr { id, expr: Expr::Literal(literal) }));
    let call = CallExpr { func_name: function.to_owned(), target: None, args };
    *node = IdedExpr { id, expr: Expr::Call(call) };
}

/// False if the type of `node` is known and is not `bool`.
fn may_be_bool(node: &IdedExpr) -> bool {
    match &node.expr {
        Expr::Literal(literal) => matches!(literal, LiteralValue::Boolean(_)),
        Expr::Ident(name) => name == "key" || name == "value",
        Expr::Select(_) => true,
        Expr::Comprehension(each) => !matches!(each.accu_init.expr, Expr::List(_)),
        Expr::Call(call) if call.func_name == op::CONDITIONAL => {
            call.args.iter().skip(1).all(may_be_bool)
        }
        Expr::Call(call) => [&CONTROL[..], &COMPARISONS, &PREDICATES, &[op::INDEX, "bool", "dyn"]]
            .iter()
            .any(|all| all.contains(&call.func_name.as_str())),
        Expr::List(_) | Expr::Map(_) | Expr::Struct(_) | Expr::Unspecified => false,
    }
}
