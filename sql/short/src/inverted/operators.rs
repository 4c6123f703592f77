//! Indexable operators, and the tokens that each requires of a matching value.

use cairn_sql_catalog::index_keys::KeyClass;
use cairn_sql_types::comparison::{Comparison, KeyValue, comparable};
use cairn_sql_types::functions::call;
use cairn_sql_types::inverted::text_search::{LexemeTree, required_lexemes};
use cairn_sql_types::inverted::{Class, Strategy, TokenTree, jsonpath_search};
use cairn_sql_types::kernel::{EvalContext, Function};
use cairn_sql_types::{Datum, SqlError, TypeId};

use super::geometry::Rectangle;
use super::ordered::{self, span};
use super::ranges::{self, BoundLimits};
use super::regex::required_trigrams;
use super::region::{Region, Span};
use super::tokens::wrong_type;

/// A nested requirement on the tokens of one value.
pub(super) enum Requirement {
    Token(Vec<u8>),
    Region(Region),
    /// At least this many of the requirements hold. The number is positive.
    AtLeast(usize, Vec<Requirement>),
}

impl Requirement {
    const NOTHING: Self = Self::AtLeast(1, Vec::new());

    fn spans(spans: impl IntoIterator<Item = Span>) -> Self {
        Self::Region(Region::of_spans(spans))
    }

    fn of_tokens(tree: TokenTree) -> Self {
        match tree {
            TokenTree::Token(token) => Self::Token(token.0.to_be_bytes().to_vec()),
            TokenTree::Range(first, last) => Self::spans([span(first.0.to_be_bytes().to_vec(), &last.0.to_be_bytes())]),
            TokenTree::AtLeast(count, parts) => Self::AtLeast(count, parts.into_iter().map(Self::of_tokens).collect()),
        }
    }

    fn of_lexemes(tree: LexemeTree) -> Self {
        match tree {
            LexemeTree::Lexeme(lexeme) => Self::Token([&lexeme[..], &[0]].concat()),
            LexemeTree::Prefix(start) => Self::spans([span(start.clone(), &start)]),
            LexemeTree::AtLeast(count, parts) => {
                Self::AtLeast(count, parts.into_iter().map(Self::of_lexemes).collect())
            }
        }
    }
}

/// An indexable operator, with the indexed value on its left.
#[derive(Clone, Copy, Debug)]
pub(super) enum Operator {
    Hashed(Class, Strategy),
    /// `@@` if it is set, and otherwise `@?`.
    JsonPath(bool),
    /// `~` or `~*`, by its function.
    Regex(&'static Function),
    /// `@@` on whole lexemes.
    TextSearch,
    /// A comparison with a value of this type.
    Compare(Comparison, TypeId),
    /// `&&` in this class. For shapes, it also stands for containment and equality, which imply it.
    Overlaps(KeyClass),
    Range(RangeRelation),
    /// Part of the shape lies below the operand's upper edge on this axis, or above its lower edge.
    Below(usize),
    Above(usize),
    Ancestor,
    Descendant,
    /// `~` with an `lquery`.
    PathPattern,
    Subnet,
    Supernet,
    /// Any value, for a search that only fixes the group of an exclusion constraint.
    Any,
}

/// How an indexed range relates to the operand.
#[derive(Clone, Copy, Debug)]
pub(super) enum RangeRelation {
    Contains,
    ContainedBy,
    Equal,
    Adjacent,
    Before,
    After,
    EndsBy,
    EndsFrom,
    StartsBy,
    StartsFrom,
}

impl Operator {
    /// Recognizes a call of `function` on the indexed value and an operand of type `operand`. The indexed value is the
    /// second argument if `commuted` is set.
    pub(super) fn of(class: KeyClass, function: &'static Function, commuted: bool, operand: TypeId) -> Option<Self> {
        use KeyClass::{Hashed, Lexemes, Ordered};
        Some(match (class, function.name, commuted) {
            (Hashed(Class::Jsonb | Class::JsonbPath), "jsonb_path_match_opr", false) => Self::JsonPath(true),
            (Hashed(Class::Jsonb | Class::JsonbPath), "jsonb_path_exists_opr", false) => Self::JsonPath(false),
            (Hashed(Class::Trigram), "textregexeq" | "texticregexeq", false) => Self::Regex(function),
            (Hashed(class), ..) => Self::Hashed(class, class.strategy(function, commuted, operand)?),
            (Lexemes, "ts_match_vq", false) | (Lexemes, "ts_match_qv", true) => Self::TextSearch,
            (Ordered(_), "ltree_isparent", false) | (Ordered(_), "ltree_risparent", true) => Self::Ancestor,
            (Ordered(_), "ltree_isparent" | "ltree_risparent", _) => Self::Descendant,
            (Ordered(_), "ltq_regex" | "ltq_rregex", _) => Self::PathPattern,
            (Ordered(_), "network_sub" | "network_subeq", false)
            | (Ordered(_), "network_sup" | "network_supeq", true) => Self::Subnet,
            (Ordered(_), "network_sub" | "network_subeq" | "network_sup" | "network_supeq", _) => Self::Supernet,
            (Ordered(_), "network_overlap", _) => Self::Overlaps(class),
            (Ordered(ty), ..) if comparable(ty, operand) => {
                Self::Compare(Comparison::of(function).map(|own| if commuted { own.commuted() } else { own })?, ty)
            }
            (KeyClass::Range, name, _) => Self::of_ranges(name, commuted)?,
            (KeyClass::Geometry, name, _) => Self::of_shapes(name, commuted)?,
            _ => return None,
        })
    }

    fn of_ranges(name: &str, commuted: bool) -> Option<Self> {
        let verb = ["range_", "multirange_", "elem_"].into_iter().find_map(|start| name.strip_prefix(start))?;
        Some(Self::Range(match (verb.split('_').next()?, commuted) {
            ("overlaps", _) => return Some(Self::Overlaps(KeyClass::Range)),
            ("contains", false) | ("contained", true) => RangeRelation::Contains,
            ("contains" | "contained", _) => RangeRelation::ContainedBy,
            ("eq", _) => RangeRelation::Equal,
            ("adjacent", _) => RangeRelation::Adjacent,
            ("before", false) | ("after", true) => RangeRelation::Before,
            ("before" | "after", _) => RangeRelation::After,
            ("overleft", false) => RangeRelation::EndsBy,
            ("overleft", true) => RangeRelation::EndsFrom,
            ("overright", false) => RangeRelation::StartsFrom,
            ("overright", true) => RangeRelation::StartsBy,
            _ => return None,
        }))
    }

    fn of_shapes(name: &str, commuted: bool) -> Option<Self> {
        let verb = match name {
            "on_pb" | "point_eq" | "pt_contained_poly" | "pt_contained_circle" => "overlap",
            _ => ["point_", "box_", "poly_", "circle_"].into_iter().find_map(|start| name.strip_prefix(start))?,
        };
        let (axis, is_below) = match verb {
            "overlap" | "same" | "contain" | "contained" | "contain_pt" => {
                return Some(Self::Overlaps(KeyClass::Geometry));
            }
            "left" | "overleft" => (0, true),
            "right" | "overright" => (0, false),
            "below" | "overbelow" => (1, true),
            "above" | "overabove" => (1, false),
            _ => return None,
        };
        Some(if is_below == commuted { Self::Above(axis) } else { Self::Below(axis) })
    }

    /// Returns whether every value that meets the requirement for this operand satisfies the operator.
    pub(super) fn is_exact(self, operand: &Datum) -> bool {
        match (self, operand) {
            (Self::TextSearch, Datum::Packed(_, query)) => matches!(required_lexemes(query), Ok(Some((_, true)))),
            _ => false,
        }
    }

    /// Returns what every value that satisfies the operator meets, or `None` if every row is a candidate.
    pub(super) fn requirement(
        self,
        operand: &Datum,
        context: &EvalContext<'_>,
    ) -> Result<Option<Requirement>, SqlError> {
        let window = |window| Requirement::Region(Region::Window(window));
        Ok(match (self, operand) {
            (_, Datum::Null) => Some(Requirement::NOTHING),
            (Self::Any, _) => Some(Requirement::Region(Region::All)),
            (Self::Hashed(class, strategy), _) => class.search(strategy, operand, context)?.map(Requirement::of_tokens),
            (Self::JsonPath(is_match), Datum::Text(path)) => {
                jsonpath_search(path, is_match)?.map(Requirement::of_tokens)
            }
            (Self::Regex(function), Datum::Text(pattern)) => {
                // The recheck raises the error of an invalid pattern.
                let is_valid =
                    |_: &TokenTree| call(function, context, &[], &[Datum::text(""), operand.clone()]).is_ok();
                let required = required_trigrams(pattern, function.name == "texticregexeq", context);
                required.filter(is_valid).map(Requirement::of_tokens)
            }
            (Self::TextSearch, Datum::Packed(_, query)) => {
                required_lexemes(query)?.map(|(tree, _)| Requirement::of_lexemes(tree))
            }
            (Self::Compare(comparison, ty), _) => compared(comparison, operand, ty)?,
            (Self::Overlaps(class), _) => Some(Requirement::Region(Region::overlapping(class, operand)?)),
            (Self::Range(relation), _) => relation.requirement(ranges::hull(operand)?),
            (Self::Below(axis), _) => Rectangle::window(operand).map(|own| window(own.below(axis))),
            (Self::Above(axis), _) => Rectangle::window(operand).map(|own| window(own.above(axis))),
            (Self::Ancestor, Datum::Packed(_, path)) => Some(Requirement::spans(ordered::ancestors(path))),
            (Self::Descendant, Datum::Packed(_, path)) => subtree(path),
            (Self::PathPattern, Datum::Packed(_, pattern)) => subtree(ordered::fixed_labels(pattern)),
            (Self::Subnet, Datum::Packed(_, network)) => Some(Requirement::spans([ordered::subnets(network)?])),
            (Self::Supernet, Datum::Packed(_, address)) => Some(Requirement::spans(ordered::supernets(address)?)),
            _ => return Err(wrong_type()),
        })
    }
}

fn subtree(path: &[u8]) -> Option<Requirement> {
    (!path.is_empty()).then(|| Requirement::spans([ordered::descendants(path)]))
}

fn compared(comparison: Comparison, operand: &Datum, ty: TypeId) -> Result<Option<Requirement>, SqlError> {
    let KeyValue::Exact(value) = KeyValue::of(operand.clone(), ty) else {
        return Ok((comparison == Comparison::Equal).then_some(Requirement::NOTHING));
    };
    let bytes = &ordered::sort_bytes(&value, ty)?[..];
    Ok(Some(match comparison {
        Comparison::Equal => Requirement::Token(ordered::token(bytes)),
        Comparison::Less | Comparison::LessEqual => Requirement::spans([ordered::between(None, Some(bytes))]),
        Comparison::Greater | Comparison::GreaterEqual => Requirement::spans([ordered::between(Some(bytes), None)]),
    }))
}

impl RangeRelation {
    /// Returns the requirement for an operand with these bounds, or for an empty one.
    fn requirement(self, operand: Option<(u64, u64)>) -> Option<Requirement> {
        const MAX: u64 = u64::MAX;
        let empty = || Requirement::Token(vec![ranges::EMPTY]);
        let limits = |lower, upper| Requirement::Region(Region::Ranges(BoundLimits { lower, upper }));
        let Some((low, high)) = operand else {
            return match self {
                Self::Contains => None,
                Self::ContainedBy | Self::Equal => Some(empty()),
                _ => Some(Requirement::NOTHING),
            };
        };
        Some(match self {
            Self::Contains => limits(0..=low, high..=MAX),
            Self::ContainedBy => Requirement::AtLeast(1, vec![limits(low..=MAX, 0..=high), empty()]),
            Self::Equal => limits(low..=low, high..=high),
            Self::Adjacent => Requirement::AtLeast(1, vec![limits(0..=MAX, low..=low), limits(high..=high, 0..=MAX)]),
            Self::Before => limits(0..=MAX, 0..=low),
            Self::After => limits(high..=MAX, 0..=MAX),
            Self::EndsBy => limits(0..=MAX, 0..=high),
            Self::EndsFrom => limits(0..=MAX, high..=MAX),
            Self::StartsBy => limits(0..=low, 0..=MAX),
            Self::StartsFrom => limits(low..=MAX, 0..=MAX),
        })
    }
}
