/** With SHOAL_TEST_ISOLATION=1, the nodes of tests and benchmarks have a cluster key and isolate their functions. */
import process from "node:process"

export const env = process.env["SHOAL_TEST_ISOLATION"] === "1"
  ? { SHOAL_ISOLATION: "required", SHOAL_KEY: Buffer.alloc(32, 9).toString("base64") }
  : undefined
