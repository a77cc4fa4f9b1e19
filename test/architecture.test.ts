/** Applies the architecture rules to the repository, and tests each rule against valid and invalid examples. */
import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Architecture from "./tools/Architecture.ts"

const root = Path.resolve(import.meta.dirname, "..")

const read = (folder: string): ReadonlyArray<readonly [string, string]> =>
  Fs.existsSync(Path.join(root, folder))
    ? Fs.readdirSync(Path.join(root, folder), { recursive: true, encoding: "utf8" })
      .filter((name) => name.endsWith(".ts"))
      .map((name) => [`${folder}/${name}`, Fs.readFileSync(Path.join(root, folder, name), "utf8")])
    : []

const files: Architecture.Files = new Map(["src", "test", "examples"].flatMap(read))

interface Example {
  readonly rule: Architecture.Rule
  readonly holds: string
  /** Each map of files has exactly one violation. */
  readonly bad: ReadonlyArray<Record<string, string>>
  readonly good: ReadonlyArray<Record<string, string>>
}

const lines = (count: number, line = "x()"): string => `${line}\n`.repeat(count)

const examples: ReadonlyArray<Example> = [
  {
    rule: Architecture.parses,
    holds: "every file parses",
    bad: [{ "src/library/swim/Swim.ts": "const = 1" }],
    good: [{ "src/library/swim/Swim.ts": "export const swim = 1" }]
  },
  {
    rule: Architecture.direction,
    holds: "imports follow the order of the folders, and the library imports nothing else",
    bad: [
      { "src/library/member/NodeMember.ts": `import type { Key } from "../../platform/config/NodeConfig.ts"` },
      { "src/library/cluster/Roles.ts": `const node = () => import("../../node/Node.ts")` },
      { "src/library/cluster/Leader.ts": `import "./Roles.ts"` },
      { "src/library/cluster/Leader.ts": `import "../replicated/Table.ts"` },
      { "src/library/swim/Swim.ts": `import * as Packet from "../wire/Packet.ts"` },
      { "src/library/wire/Packet.ts": `export type { Node } from "../../node/Node.ts"` },
      { "src/library/cluster/Role.ts": `type Route = import("../../contract/Router.ts").Route` },
      { "src/platform/rollout/RolloutRecord.ts": `const node = () => import("../../node/Node.ts")` },
      { "src/runtime/executor/Call.ts": `import "../../library/cluster/Store.ts"` },
      { "src/runtime/gateway/Gateway.ts": `import "../../platform/catalog/Catalog.ts"` },
      { "src/testing/World.ts": `import "../node/Node.ts"` },
      { "src/testing/World.ts": `import "../cli/main.ts"` },
      { "src/cli/commands/Simulate.ts": `import * as World from "../../testing/World.ts"` },
      { "src/cli/Run.ts": `const world = () => import("../testing/World.ts")` },
      { "src/node/Node.ts": `import * as Shoal from "../index.ts"` },
      { "src/node/Node.ts": `import * as Waiting from "../../test/tools/Waiting.ts"` },
      { "src/index.ts": `export * as Entries from "./build/Entries.ts"` },
      { "src/node/Node.ts": `import manifest from "../../package.json" with { type: "json" }` },
      { "src/index.ts": `export * as Run from "./cli/Run.ts"` },
      { "src/index.ts": `export * as World from "./testing/World.ts"` }
    ],
    good: [
      { "src/library/cluster/Handover.ts": `import "../replicated/Table.ts"` },
      { "src/library/wire/Packet.ts": `import * as Swim from "../swim/Swim.ts"\nimport "./Frame.ts"` },
      { "src/cli/commands/Simulate.ts": `const world = () => import("../../testing/World.ts")` },
      { "src/cli/Version.ts": `import manifest from "../../package.json" with { type: "json" }` },
      { "src/testing/World.ts": `import "../platform/rollout/Rollout.ts"` },
      { "src/index.ts": `export * as Node from "./node/Node.ts"` }
    ]
  },
  {
    rule: Architecture.cycles,
    holds: "no imports form a cycle",
    bad: [
      { "src/library/swim/A.ts": `import "./B.ts"`, "src/library/swim/B.ts": `import "./A.ts"` },
      { "src/library/swim/A.ts": `import "./B.ts"`, "src/library/swim/B.ts": `import type { A } from "./A.ts"` },
      { "src/library/swim/A.ts": `import "./B.ts"`, "src/library/swim/B.ts": `type A = import("./A.ts").A` },
      {
        "src/library/swim/A.ts": `const b = () => import("./B.ts")`,
        "src/library/swim/B.ts": `export * from "./C.ts"`,
        "src/library/swim/C.ts": `import "./A.ts"`
      }
    ],
    good: [
      {
        "src/library/swim/A.ts": `import "./B.ts"\nimport "./C.ts"`,
        "src/library/swim/B.ts": `import "./C.ts"`,
        "src/library/swim/C.ts": ""
      },
      { "src/os/A.ts": `new URL("./AMain.ts", import.meta.url)`, "src/os/AMain.ts": `import "./A.ts"` }
    ]
  },
  {
    rule: Architecture.knownFolders,
    holds: "src contains only known directories",
    bad: [{ "src/extra/Noun.ts": "" }, { "src/Noun.ts": "" }, { "src/platform/swim/Swim.ts": "" }],
    good: [{ "src/index.ts": "", "src/runtime/executor/HostMain.ts": "", "src/testing/World.ts": "" }]
  },
  {
    rule: Architecture.platform,
    holds: "only platform directories use Node APIs",
    bad: [
      { "src/platform/rollout/Source.ts": `import * as Fs from "node:fs"` },
      { "src/library/wire/Seal.ts": `import * as Crypto from "node:crypto"` },
      { "src/testing/World.ts": `const load = () => import("node:fs")` },
      { "src/cli/main.ts": `import * as NodeRuntime from "@effect/platform-node/NodeRuntime"` }
    ],
    good: [
      { "src/node/Node.ts": `import "node:fs"\nimport "@effect/platform-node/NodeRuntime"` },
      { "src/cli/main.ts": `import process from "node:process"` }
    ]
  },
  {
    rule: Architecture.nodeHttp,
    holds: "node:http is loaded through os/net/NodeHttp",
    bad: [{ "src/node/Node.ts": `import * as Http from "node:http"` }, { "src/node/Node.ts": `import("node:http")` }],
    good: [{ "src/node/Node.ts": `import type * as Http from "node:http"` }]
  },
  {
    rule: Architecture.pureImports,
    holds: "pure modules import data modules only",
    bad: [
      { "src/library/swim/Swim.ts": `import * as Effect from "effect/Effect"` },
      { "src/library/swim/Swim.ts": `import type * as Random from "effect/Random"` },
      { "src/library/swim/Swim.ts": `import * as Cause from "effect/Cause"` },
      { "src/library/swim/Swim.ts": `import * as SchemaBinary from "effect/encoding/SchemaBinary"` },
      { "src/library/wire/Packet.ts": `import * as Stream from "effect/Stream"` },
      { "src/library/wire/Packet.ts": `import * as Crypto from "node:crypto"` },
      { "src/library/cluster/Role.ts": `/** PURE. Roles. */\nimport * as Queue from "effect/Queue"` },
      { "src/library/cluster/state/Role.ts": `import * as Queue from "effect/Queue"` },
      {
        "src/library/cluster/Role.ts": `/** PURE. */\nimport "./Store.ts"`,
        "src/library/cluster/Store.ts": "/** Disk. */"
      }
    ],
    good: [
      {
        "src/library/swim/Swim.ts":
          `import * as Option from "effect/Option"\nimport * as Hex from "effect/encoding/Hex"`
      },
      { "src/library/wire/Packet.ts": `import "effect/encoding/SchemaBinary"\nimport "effect/Exit"` },
      {
        "src/library/cluster/Role.ts": `/** PURE. */\nimport "./Reign.ts"`,
        "src/library/cluster/Reign.ts": "/** PURE. */"
      },
      { "src/library/cluster/Store.ts": `/** Not pure. */\nimport * as Effect from "effect/Effect"` }
    ]
  },
  {
    rule: Architecture.pureGlobals,
    holds: "pure modules take time and randomness as input",
    bad: [
      { "src/library/swim/Swim.ts": "const now = Date.now()" },
      { "src/library/swim/Swim.ts": "const now = new Date()" },
      { "src/library/swim/Prng.ts": "const seed = Math.random()" },
      { "src/library/cluster/Reign.ts": "/** PURE. */\nconst now = DateTime.nowUnsafe()" },
      { "src/library/wire/Packet.ts": "setTimeout(send, 1)" },
      { "src/platform/rollout/RolloutRecord.ts": "/** PURE. */\nconst cwd = process.cwd()" }
    ],
    good: [
      { "src/library/swim/Swim.ts": "const size = Math.max(1, state.process)" },
      { "src/library/membership/Membership.ts": "/** Shell. */\nconst now = Date.now()" }
    ]
  },
  {
    rule: Architecture.injectedClock,
    holds: "the executor pool uses only its injected clock",
    bad: [
      ...[
        "const began = performance.now()",
        "const at = Date.now()",
        "const began = process.hrtime.bigint()",
        "setTimeout(stop, 1).unref()",
        "globalThis.setInterval(poll, 1)",
        `import * as Timers from "node:timers/promises"`,
        `import { system } from "../../../../os/Clock.ts"`,
        "const signal = AbortSignal.timeout(1)",
        "execFile(path, { timeout: 1 })",
        "const clock = options.clock ?? Clock.system"
      ].map((text) => ({ "src/runtime/executor/pool/groups/Groups.ts": text })),
      { "src/runtime/executor/pool/ExecutorPool.ts": "const cpu = new CpuWatch(Clock.system)" }
    ],
    good: [
      { "src/runtime/executor/pool/ExecutorPool.ts": "const clock = options.clock ?? Clock.system" },
      { "src/runtime/executor/pool/Spares.ts": "clock.setTimer(timeoutMs - clock.now(), stop, { ref: false })" },
      { "src/runtime/executor/pool/Spares.ts": "await Clock.sleep(clock, 1)\nconst limits = options.system" },
      { "src/runtime/executor/guest/Call.ts": "setTimeout(stop, deadline - Date.now())" }
    ]
  },
  {
    rule: Architecture.sizes,
    holds: "files and functions stay short",
    bad: [
      { "src/library/swim/Swim.ts": lines(601) },
      { "src/library/swim/Swim.ts": lines(601, "/* é */ x() // how") },
      { "test/library/swim/Swim.test.ts": lines(601) },
      { "src/library/swim/Swim.ts": `const step = () => {\n${lines(68)}}` },
      { "src/library/swim/Swim.ts": `class Swim {\n  step() {\n${lines(68)}}\n}` },
      { "src/library/swim/Swim.ts": `const step = () => {\n${lines(60)}later(() => {\n${lines(20)}})\n${lines(10)}}` }
    ],
    good: [
      { "src/library/swim/Swim.ts": lines(600) },
      { "src/library/swim/Swim.ts": lines(600, "/** Why,\n * and é. */\nx() // how\n") },
      { "src/library/swim/Swim.ts": `const step = () => {\n${lines(67, "// Why\nx()\n")}}` },
      { "test/compat/0.11.0/shop/flows/index.ts": lines(601) },
      { "src/library/swim/Swim.ts": `const step = () => {\n${lines(67)}}` },
      { "src/library/swim/Swim.ts": `const step = () => {\n${lines(40)}const inner = () => {\n${lines(60)}}\n}` },
      { "test/library/swim/Swim.test.ts": `const suite = () => {\n${lines(100)}}` }
    ]
  },
  {
    rule: Architecture.headers,
    holds: "every source opens with a comment",
    bad: [{ "src/library/swim/Swim.ts": "export const swim = 1 /* late */" }, { "src/library/swim/Swim.ts": "/** */" }],
    good: [
      { "src/library/swim/Swim.ts": "/** The machine. */" },
      { "src/cli/main.ts": "#!/usr/bin/env node\n/** Starts. */" }
    ]
  },
  {
    rule: Architecture.supervision,
    holds: "a node's background work is supervised",
    bad: [
      { "src/node/Node.ts": "Effect.forkScoped(Effect.forever(pass))" },
      { "src/platform/jobs/Jobs.ts": "loop.pipe(Effect.forkIn(scope))" },
      { "src/platform/lazy/Lazy.ts": "Effect.forkScoped(build); Effect.forkDetach(loop)" }
    ],
    good: [
      { "src/node/Node.ts": `Background.fork("alerts", Effect.forever(pass))` },
      { "src/platform/lazy/Lazy.ts": "Effect.forkScoped(build)" }
    ]
  },
  {
    rule: Architecture.deadFiles,
    holds: "every source is reachable from an entry point",
    bad: [
      { "src/index.ts": "", "src/library/swim/Swim.ts": "" },
      {
        "src/index.ts": "",
        "src/library/swim/Swim.ts": `import "./Probe.ts"\nimport "../../index.ts"`,
        "src/cli/main.ts": ""
      }
    ],
    good: [
      {
        "src/index.ts": `export * as Swim from "./library/swim/Swim.ts"`,
        "src/library/swim/Swim.ts": `import "./Probe.ts"`
      },
      { "src/index.ts": "", "src/testing/index.ts": `import "./World.ts"`, "src/testing/World.ts": "" },
      { "src/index.ts": "", "src/runtime/executor/HostMain.ts": "" },
      {
        "src/index.ts": `const path = new URL("./node/Loop.ts", import.meta.url)`,
        "src/node/Loop.ts": `const more = () => import("./More.ts")`,
        "src/node/More.ts": ""
      }
    ]
  },
  {
    rule: Architecture.names,
    holds: "sources are named with PascalCase nouns",
    bad: ["swim", "Swim-er", "utils", "Utils", "PacketHelpers", "Types", "RouterLive", "Scheduler"].map((name) => ({
      [`src/library/swim/${name}.ts`]: ""
    })).concat([{ "src/library/swim/helpers/Probe.ts": "" }]),
    good: [{
      "src/index.ts": "",
      "src/cli/main.ts": "",
      "src/runtime/executor/HostMain.ts": "",
      "src/library/swim/Prng.ts": ""
    }]
  },
  {
    rule: Architecture.wholeTests,
    holds: "no test is skipped, focused, retried or mocked",
    bad: [
      `it.skip("sleeps", run)`,
      `it.effect.only("alone", run)`,
      `describe.todo("later")`,
      `it.effect("sleeps", run, { skip: true })`,
      `it("flaky", { retry: 3 }, run)`,
      `vi.mock("./Clock.ts")`
    ].map((text) => ({ "test/library/swim/Swim.test.ts": text })),
    good: [{ "test/library/swim/Swim.test.ts": `it("a .skip in a name", () => Stream.skip(queue.only, { todo: 1 }))` }]
  },
  {
    rule: Architecture.patientTests,
    holds: "no test reads the clock or sets its own timeout",
    bad: [`it("sends", run, 60_000)`, `it.effect("sends", run, { timeout: 1000 })`, `const began = performance.now()`]
      .map(
        (text) => ({ "test/library/swim/Swim.test.ts": text })
      ),
    good: [
      { "test/library/swim/Swim.test.ts": `it("sends", () => run({ timeout: 1000 }, 60_000))` },
      { "test/system/e2e/Cluster.test.ts": `const sentAt = performance.now()` }
    ]
  },
  {
    rule: Architecture.doubleCasts,
    holds: "no value is cast through another type",
    bad: [{ "src/library/swim/Swim.ts": "const id = 1 as unknown as string" }],
    good: [{ "src/library/swim/Swim.ts": "const id = value as string" }]
  },
  {
    rule: Architecture.packedTuples,
    holds: "declarations are not packed into a tuple",
    bad: [{ "src/library/swim/Swim.ts": "const [id, port] = [read(), 1]" }],
    good: [{ "src/library/swim/Swim.ts": "const [id, port] = read()\nconst [first] = [...ids]" }]
  },
  {
    rule: Architecture.serviceKeys,
    holds: "a service key is unique, and names the package, an area and the class",
    bad: [
      {
        "src/node/A.ts": `class Store extends Context.Service<Store, {}>()("shoal/node/Store") {}`,
        "src/node/B.ts": `class Store extends Context.Service<Store, {}>()("shoal/node/Store") {}`
      },
      { "src/contract/Router.ts": `class Router extends Context.Service<Router, {}>()("shoal/Router") {}` },
      {
        "src/library/cluster/Role.ts": `const Role = Context.Reference<number>("shoal/Role", { defaultValue: () => 1 })`
      }
    ],
    good: [
      {
        "src/contract/Router.ts": `class Router extends Context.Service<Router, {}>()("shoal/functions/Router") {}`
      },
      { "src/contract/Router.ts": `class Lost extends Schema.TaggedError<Lost>()("Lost", {}) {}` }
    ]
  }
]

describe("architecture", () => {
  for (const { bad, good, holds, rule } of examples) {
    it(holds, () => assert.deepStrictEqual(rule(files), []))

    it(`the rule "${holds}" reports only violations`, () => {
      for (const example of bad) {
        assert.lengthOf(rule(new Map(Object.entries(example))), 1, JSON.stringify(example).slice(0, 200))
      }
      for (const example of good) assert.deepStrictEqual(rule(new Map(Object.entries(example))), [])
    })
  }
})
