//! Runs the conformance suite on the model engine.

use cairn_engine_testkit::ModelFactory;

cairn_engine_testkit::conformance_tests!(ModelFactory::new());
