//! Parsing of an indented text plan into a tree.

/// A plan node, with the properties and children indented below it.
#[derive(Debug, Default)]
pub(crate) struct Node {
    pub(crate) title: String,
    /// Its line number in the plan.
    pub(crate) line: usize,
    /// The heading of a subplan, such as `SubPlan 1` or `CTE totals`.
    pub(crate) subplan: Option<String>,
    pub(crate) properties: Vec<String>,
    pub(crate) children: Vec<Node>,
}

/// Parses plan lines, and returns the top-level nodes.
pub(crate) fn tree(lines: &[String]) -> Vec<Node> {
    let mut roots: Vec<Node> = Vec::new();
    // (indentation, node) from the root to the line before.
    let mut open: Vec<(usize, Node)> = Vec::new();
    let close = |open: &mut Vec<(usize, Node)>, roots: &mut Vec<Node>, indent: usize| {
        while open.last().is_some_and(|(known, _)| *known >= indent) {
            let Some((_, node)) = open.pop() else { return };
            match open.last_mut() {
                Some((_, parent)) => parent.children.push(node),
                None => roots.push(node),
            }
        }
    };
    let mut heading: Option<(usize, String)> = None;
    for (number, line) in lines.iter().enumerate() {
        let text = line.trim_start();
        let indent = line.len() - text.len();
        match text.strip_prefix("->  ") {
            None if indent > 0 && ["SubPlan ", "InitPlan ", "CTE "].iter().any(|kind| text.starts_with(kind)) => {
                heading = Some((indent, text.to_owned()));
            }
            None if indent > 0 => {
                if let Some((_, node)) = open.last_mut() {
                    node.properties.push(text.to_owned());
                }
            }
            title => {
                let (indent, subplan) = heading.take().map_or((indent, None), |(indent, name)| (indent, Some(name)));
                close(&mut open, &mut roots, indent);
                let title = title.unwrap_or(text).to_owned();
                open.push((indent, Node { title, line: number, subplan, ..Node::default() }));
            }
        }
    }
    close(&mut open, &mut roots, 0);
    roots
}
