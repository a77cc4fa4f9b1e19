/** Runs the test that docs/library/layers.md shows. */
import "../../examples/layers/tickets.test.ts"
