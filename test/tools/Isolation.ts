/** With SHOAL_TEST_ISOLATION=1, the nodes of tests and benchmarks have a cluster key and isolate their functions. */
import { readFileSync } from "node:fs"
import * as Path from "node:path"
import process from "node:process"

export const env = process.env["SHOAL_TEST_ISOLATION"] === "1"
  ? { SHOAL_ISOLATION: "required", SHOAL_KEY: Buffer.alloc(32, 9).toString("base64"), SHOAL_ADMIN_AUTH: "required" }
  : undefined

/** The headers for the admin API of the node in `dataDir`. */
export const headersFor = (dataDir: string): Readonly<Record<string, string>> =>
  env === undefined ? {} : { authorization: `Bearer ${readFileSync(Path.join(dataDir, "admin-token"), "utf8").trim()}` }
