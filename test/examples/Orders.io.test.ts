/** Runs the example that shows how to test a workflow. */
import "../../examples/orders/index.test.ts"
