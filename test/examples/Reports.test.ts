/** Runs the example that shows how to test with `TestCluster`. */
import "../../examples/reports.test.ts"
