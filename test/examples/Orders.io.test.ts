/** Runs the examples that show how to test a workflow. */
import "../../examples/orders/index.test.ts"
import "../../examples/shipping/index.test.ts"
