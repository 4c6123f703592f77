//! The embeddable database node.
