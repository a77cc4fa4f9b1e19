import { assert, it } from "@effect/vitest"
import * as Shorthands from "../../src/cli/parser/Shorthands.ts"

it.each([
  ["help", "--help"],
  ["help key list", "key list --help"],
  ["--server a:1 status", "status --server a:1"],
  ["--json --server=a:1 key list", "key list --json --server=a:1"],
  ["--key-file help event a -- -b", "event a --key-file help -- -b"],
  ["invoke help", "invoke help"],
  ["--server", "--server"],
  ["secrets set keys", "secret set keys"],
  ["--json job list", "jobs list --json"],
  ["help secrets", "secret --help"],
  ["invoke job", "invoke job"],
  ["backups list", "backups list"],
  ["version", "--version"],
  ["version shop", "versions shop"]
])("reads `shoal %s` as `shoal %s`", (given, expected) => {
  assert.deepStrictEqual(
    Shorthands.expand(given.split(" "), ["backup", "jobs", "key", "secret", "versions"]),
    expected.split(" ")
  )
})
