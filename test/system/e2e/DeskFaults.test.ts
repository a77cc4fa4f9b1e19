/** Runs the README's desk on three machines. Requires `unshare` and `ip`. */
import { assert, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import * as Path from "node:path"
import { promisify } from "node:util"
import * as Example from "../../examples/Example.ts"
import * as Privileges from "../../tools/Privileges.ts"
import type { Played } from "./DeskFaultsMain.ts"

// The PID namespace ends every member along with the script.
const namespaces = ["--net", "--mount", "--pid", "--kill-child", "--mount-proc"]
const possible = Privileges.can("create a bridge", [
  "unshare",
  ...namespaces,
  "ip",
  "link",
  "add",
  "hub",
  "type",
  "bridge"
])

it.runIf(possible)("repeats no ticket through ten kills and ten partitions of the master", async () => {
  const main = [Path.join(import.meta.dirname, "DeskFaultsMain.ts"), Path.join(Example.directory(), "layers/desk.ts")]
  const { stdout } = await promisify(execFile)("unshare", [...namespaces, process.execPath, ...main])
  const { kills, partitions, tickets }: Played = JSON.parse(stdout)
  console.log(`the next ticket came after ${kills} ms for kills, and ${partitions} ms for partitions`)
  assert.deepStrictEqual([kills.length, partitions.length], [10, 10])
  assert.deepStrictEqual(tickets, [...new Set(tickets)].sort((a, b) => a - b))
}, 900_000)
