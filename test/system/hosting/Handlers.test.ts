/** Checks that failing event handlers are logged and do not affect other members. */
import { assert, describe, it } from "@effect/vitest"
import * as Spawned from "../../cli/fixtures/Spawned.ts"
import { waitUntil } from "../../tools/Waiting.ts"

/** Keyed by the expected log message. */
const handlers = {
  "the handler's command was not found": "./missing.sh",
  "exited with code 3": "exit 3",
  "timed out after 2s": "for i in $(seq 50); do (while :; do sleep 60; done) & done; wait",
  "killed after writing more than 1 MiB of output": "head -c 100000000 /dev/zero | tr '\\0' x"
}

const agent = (name: string, ...args: ReadonlyArray<string>) =>
  Spawned.start(["agent", "--name", name, "--bind", "127.0.0.1:0", "--profile", "local", "--json", ...args], {
    entry: Spawned.realEntry
  })

describe("failing event handlers", () => {
  it("log one line each without disrupting gossip", async () => {
    const watching = agent("watching")
    const { gossip } = JSON.parse((await watching.until(/\{.*"ready".*\}/))[0])
    const on = Object.values(handlers).flatMap((command) => ["--on", `member-join=${command}`])
    const failing = agent("failing", "--join", gossip, "--handler-timeout", "2s", ...on)
    const failures = () => failing.stderr().split("\n").filter((line) => line.includes("event handler failed"))
    const haveFailed = (times: number) => () =>
      Object.keys(handlers).every((problem) => failures().filter((line) => line.includes(problem)).length >= times)
    await waitUntil("every handler to fail", haveFailed(1))
    const third = agent("third", "--join", gossip)
    await waitUntil("every handler to fail again", haveFailed(2))
    for (const problem of Object.keys(handlers)) {
      const lines = failures().filter((line) => line.includes(problem))
      assert.isAtLeast(lines.length, 2, problem)
      assert.isTrue(lines.every((line) => line.includes("remedy=")), problem)
    }
    assert.notMatch(watching.stdout(), /"(suspected|failed)"/)
    for (const { child, ended } of [third, failing, watching]) {
      child.kill()
      assert.strictEqual((await ended).code, 0)
    }
  })
})
