import { describe, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as InstancePolicy from "../../../../src/runtime/gateway/instances/InstancePolicy.ts"

const minute = 60_000
const handler: InstancePolicy.FunctionState = {
  stage: "current",
  isStopped: false,
  isDraining: false,
  hasLeft: false,
  isPinned: false,
  isStandby: false,
  isBound: false,
  isApp: false,
  hasDefaultIdle: true,
  allowsLingering: true,
  idleMs: 5 * minute
}
const ownIdle = { hasDefaultIdle: false, allowsLingering: false }
const pinned = { isPinned: true, isBound: true, allowsLingering: false }

const states = {
  handler: {},
  app: { isApp: true, allowsLingering: false },
  ownIdle,
  reserved: { isBound: true },
  pinned,
  standby: { ...pinned, isStandby: true },
  stopped: { isStopped: true },
  replaced: { stage: "replaced" },
  removed: { stage: "removed" },
  draining: { isDraining: true },
  left: { isDraining: true, hasLeft: true },
  expired: { before: { idleMs: 5 * minute, isDormant: false } },
  lingering: { before: { idleMs: 24 * 60 * minute, isDormant: true } },
  forgotten: { before: { idleMs: 25 * 60 * minute, isDormant: true } },
  pastOwnIdle: { ...ownIdle, before: { idleMs: 5 * minute, isDormant: true } }
} satisfies Record<string, Partial<InstancePolicy.FunctionState> & { before?: InstancePolicy.Predecessor }>

const all = Object.entries(states).map(([name, state]) => ({ name, before: undefined, ...handler, ...state }))

describe("InstancePolicy", () => {
  const move = "standby stopped replaced removed draining left expired forgotten pastOwnIdle"
  const refusals: Record<InstancePolicy.StartReason, string> = {
    call: "stopped",
    deploy: "left",
    check: "stopped draining left",
    spread: "standby stopped draining left",
    distance: "pinned standby stopped replaced removed draining left",
    local: "pinned standby stopped replaced removed draining left",
    minimum: "standby stopped removed draining left",
    schedule: "ownIdle pinned standby stopped replaced removed draining left pastOwnIdle",
    replacement: "standby stopped removed",
    rotation: "standby stopped removed draining left expired forgotten pastOwnIdle",
    handover: move,
    balance: move,
    restore: move,
    canary: move
  }

  it.for(Object.entries(refusals))("refuses a start for %s only in these states: %s", ([reason, expected]) => {
    const isRefused = (state: typeof all[number]) =>
      InstancePolicy.findObstacle(reason as InstancePolicy.StartReason, state, state.before) !== undefined
    expect(all.filter(isRefused).map(({ name }) => name).join(" ")).toBe(expected)
  })

  const activities = ["connected", "active", "dormant", "unused"] as const
  type Verdicts = Record<InstancePolicy.StopReason, string>
  const free: Verdicts = {
    handover: "stop stop stop stop",
    balance: "keep keep stop keep",
    surplus: "keep park stop stop"
  }
  const stateful: Verdicts = { ...free, balance: "keep keep keep keep", surplus: "keep park park stop" }
  const bound: Verdicts = {
    handover: "keep keep keep keep",
    balance: "keep keep keep keep",
    surplus: "keep keep keep keep"
  }
  const stops: Record<string, Verdicts> = {
    app: stateful,
    ownIdle: stateful,
    pastOwnIdle: stateful,
    reserved: bound,
    pinned: bound,
    standby: bound
  }

  it.for(all)("ends no work in an optional stop: $name", (state) => {
    const judge = (reason: InstancePolicy.StopReason) =>
      activities.map((activity) => InstancePolicy.admitStop(reason, state, activity)).join(" ")
    expect({ handover: judge("handover"), balance: judge("balance"), surplus: judge("surplus") })
      .toEqual(stops[state.name] ?? free)
  })

  it("guards the only path to the executor", () => {
    const root = Path.resolve(import.meta.dirname, "../../../../src")
    const sources = Fs.globSync("**/*.ts", { cwd: root })
      .map((file) => ({ file: Path.basename(file), text: Fs.readFileSync(Path.join(root, file), "utf8") }))
    const find = (call: RegExp) => sources.flatMap(({ file, text }) => text.match(call)?.map(() => file) ?? [])
    expect(find(/executor\??\.start\(/gi)).toEqual(["InstanceStart.ts"])
    expect(find(/InstanceStart\.run\(/g)).toEqual(["InstanceSet.ts", "InstanceSet.ts"])
  })
})
