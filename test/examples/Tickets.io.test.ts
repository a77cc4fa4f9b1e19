/** Runs the tests of the whole app. */
import "../../examples/tickets/index.test.ts"
