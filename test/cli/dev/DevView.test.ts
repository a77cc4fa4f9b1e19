import { assert, describe, it } from "@effect/vitest"
import * as DevView from "../../../src/cli/dev/DevView.ts"
import type * as Report from "../../../src/cli/output/Report.ts"

const member = (id: string, role: string, status = "alive", startedAt = 3_000): Report.Member => ({
  id,
  address: "127.0.0.1:1",
  status,
  role,
  incarnation: 0,
  startedAt,
  release: "1"
})

const snapshot = (more: Partial<DevView.Snapshot> & { readonly epoch?: number; readonly master?: string } = {}) => ({
  members: [member("n1", "master"), member("n2", "worker")],
  status: {
    self: "n1",
    reign: { epoch: more.epoch ?? 1, master: more.master ?? "n1" },
    role: "master",
    replicas: [],
    members: { alive: 2, suspect: 0, dead: 0, left: 0 },
    functions: 1,
    routes: 1
  },
  functions: [{ name: "hello", version: "0123456789abcdef", warm: ["n2"] }],
  ...more
})

const processes = ["n1", "n2"].map((name, index) => ({
  name,
  pid: 10 + index,
  http: `127.0.0.1:808${index}`,
  running: true
}))

describe("DevView.fromLog", () => {
  const at = "2026-01-31T12:00:00.000Z"
  const said = (
    line: { readonly text: string; readonly function: string | null; readonly fields?: Record<string, string> }
  ) =>
    DevView.describe(DevView.fromLog({
      event: "line",
      at,
      node: "n1",
      level: "error",
      version: null,
      callId: null,
      ...line
    }))

  it("prefixes function output and errors with the function and node names", () => {
    assert.strictEqual(said({ function: "hello", text: "hi \u001b[31m" }), "hello     n1 | hi ?[31m")
    assert.strictEqual(
      said({ function: "hello", text: "Error: oh\n    at hello.ts:1:2" }),
      "hello     n1 | Error: oh\nhello     n1 |     at hello.ts:1:2"
    )
  })

  it("shows node logs with their fields", () => {
    assert.strictEqual(
      said({ function: "x", text: "no space", fields: { disk: "full" } }),
      "log       n1 | error: no space disk=full function=x"
    )
  })

  it("shows how many lines are missing", () => {
    assert.strictEqual(
      DevView.describe(DevView.fromLog({ event: "lost", at, node: "n1", function: "hello", lines: 7 })),
      "hello     n1 | 7 lines are missing"
    )
  })
})

describe("DevView.changes", () => {
  it("reports everything in the first snapshot", () => {
    assert.deepStrictEqual(DevView.changes(undefined, snapshot()).map(DevView.describe), [
      "reign     n1 is master, epoch 1",
      "member    n1 is alive, master",
      "member    n2 is alive, worker",
      "function  hello (0123456789ab) is warm on n2"
    ])
  })

  it("reports nothing if nothing changed", () => {
    assert.deepStrictEqual(DevView.changes(snapshot(), snapshot()), [])
  })

  it("reports a failed node, a new master, and moved or removed functions", () => {
    const after = snapshot({
      epoch: 2,
      master: "n2",
      members: [member("n1", "worker", "dead"), member("n2", "master")],
      functions: [{ name: "other", version: "f", warm: ["n2", "n1"] }]
    })
    assert.deepStrictEqual(DevView.changes(snapshot(), after).map(DevView.describe), [
      "reign     n2 is master, epoch 2",
      "member    n1 is dead",
      "member    n2 is alive, master",
      "function  other (f) is warm on n1, n2",
      "function  hello was removed"
    ])
  })

  it("reports a restart under the same name", () => {
    const after = snapshot({ members: [member("n1", "master"), member("n2", "worker", "alive", 9_000)] })
    assert.deepStrictEqual(DevView.changes(snapshot(), after), [
      { event: "member", id: "n2", status: "alive", role: "worker" }
    ])
  })
})

describe("DevView.frame", () => {
  it("shows the master and each node's process and warm functions", () => {
    assert.strictEqual(
      DevView.frame(snapshot(), processes, { color: false, height: 20 }),
      [
        "reign 1: n1 is master",
        "NODE  ROLE    STATUS  STARTED    HTTP            PID  WARM",
        "n1    master  alive   00:00:03Z  127.0.0.1:8080  10",
        "n2    worker  alive   00:00:03Z  127.0.0.1:8081  11   hello"
      ].join("\n")
    )
  })

  it("hides a dead member's role and an exited process's PID", () => {
    const dead = snapshot({ members: [member("n1", "master"), member("n2", "worker", "dead")], functions: [] })
    const ended = processes.map((process) => ({ ...process, running: process.name === "n1" }))
    assert.match(
      DevView.frame(dead, ended, { color: false, height: 20 }),
      /n2 +- +dead +00:00:03Z +127.0.0.1:8081 +ended$/
    )
  })

  it("shows members that joined from elsewhere", () => {
    const more = snapshot({ members: [...snapshot().members, member("guest", "worker")] })
    assert.match(DevView.frame(more, processes, { color: false, height: 20 }), /guest +worker +alive +00:00:03Z +- +-$/)
  })

  it("shows both the live version and the result of the last save", () => {
    const saves = new Map<string, DevView.Save>([
      ["hello", {
        event: "broken",
        name: "hello",
        reason: "start-failed",
        message: "hello does not start: no\n  at a:1"
      }],
      ["fresh", { event: "deployed", name: "fresh", version: "f", bytes: 1, node: "n1", tookMs: 1200 }]
    ])
    assert.deepStrictEqual(
      DevView.frame(snapshot(), processes, { color: false, height: 20 }, saves).split("\n").slice(4),
      [
        "",
        "FUNCTION  SERVES        LAST SAVE",
        "fresh     nothing       live, started in 1.2 s on n1",
        "hello     0123456789ab  does not start: no"
      ]
    )
  })

  it("drops the least important columns on a narrow terminal", () => {
    const [, head = ""] = DevView.frame(snapshot(), processes, { color: false, height: 20, width: 40 }).split("\n")
    assert.strictEqual(head, "NODE  ROLE    STATUS  HTTP")
  })

  it("fits the terminal height", () => {
    const text = DevView.frame(snapshot(), processes, { color: false, height: 3 })
    assert.strictEqual(text.split("\n").length, 3)
    assert.match(text, /and 2 more$/)
  })
})
