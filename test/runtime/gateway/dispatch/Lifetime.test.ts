import { describe, expect, it } from "@effect/vitest"
import type * as Manifest from "../../../../src/contract/Manifest.ts"
import type { Options } from "../../../../src/contract/options/Options.ts"
import * as Lifetime from "../../../../src/runtime/gateway/dispatch/Lifetime.ts"
import * as Fakes from "../Fakes.ts"

interface Script {
  readonly options?: Options
  readonly limits?: Partial<Manifest.Limits>
  readonly content?: Lifetime.Content
  /** The second at which the response begins. */
  readonly head?: number
  /** The second after which the response is silent. */
  readonly last?: number
  readonly awaited?: Lifetime.View["awaited"]
  readonly pressure?: readonly [second: number, pressure: Lifetime.Pressure]
}

const app = { runtime: "process" } as const

/** Steps a call once a second for two hours, and returns why and when it was ended. */
const end = ({ awaited, content = "other", head = 0, last = Infinity, limits, options = {}, pressure }: Script) => {
  const manifest = Fakes.manifestOf("app")
  const rules = Lifetime.rulesOf({ ...manifest, limits: { ...manifest.limits, ...limits }, options }, false)
  const lifetime = Lifetime.make(0, rules.timeoutMs)
  for (let second = 0; second <= 7200; second++) {
    if (second === head) Lifetime.respond(lifetime, lifetime.steppedAt)
    const bytes = Math.max(0, Math.min(second, last) - head) * 1000
    const call = {
      awaited,
      content,
      isSubscription: content === "events",
      node: undefined,
      isEntry: true,
      uploadProgress: 0
    }
    const action = Lifetime.step(
      lifetime,
      { ...call, sentBytes: bytes, downloadProgress: bytes },
      { now: second * 1000, pressure: pressure !== undefined && second >= pressure[0] ? pressure[1] : "none", rules }
    )
    if (action === "stream") Lifetime.stream(lifetime)
    else if (action !== "continue" && action !== "buffer" && action !== "yield") return `${action} at ${second}`
  }
  return "open"
}

describe("Lifetime", () => {
  it.each<[string, Script, string]>([
    ["an app that never responds", { options: app, head: Infinity }, "no-response at 32"],
    ["an app's 30-second long poll", { options: app, head: 31 }, "open"],
    ["an app's response that stalls", { options: app, last: 5 }, "idle at 605"],
    ["a shorter idle limit", { options: { ...app, connections: { idleMs: 60_000 } }, last: 5 }, "idle at 65"],
    ["a handler that never responds", { head: Infinity }, "no-response at 30"],
    ["a handler's endless response", {}, "too-long at 30"],
    ["a handler's silent event stream", { content: "events", last: 0 }, "idle at 600"],
    ["an explicit timeout", { options: app, content: "events", limits: { timeoutMs: 45_000 } }, "too-long at 45"],
    ["a stall at an explicit 30 s", { options: app, limits: { maxTimeoutMs: 30_000 }, last: 5 }, "too-long at 30"],
    ["an active response at an explicit 30 s", { options: app, limits: { maxTimeoutMs: 30_000 } }, "open"],
    ["long streams", { options: { connections: { streams: true } }, limits: { timeoutMs: 1000 } }, "open"],
    ["a slow download", { awaited: "download" }, "open"],
    ["a client that stops reading", { options: app, awaited: "download", last: 100 }, "slow-client at 161"],
    ["an event stream during a deploy", { content: "events", pressure: [100, "replaced"] }, "drained at 130"],
    ["a download during a deploy", { options: app, content: "sized", pressure: [100, "replaced"] }, "drained at 3700"],
    ["a download during a shutdown", { options: app, content: "sized", pressure: [100, "closing"] }, "drained at 130"],
    [
      "a download with an explicit drain time",
      { options: { ...app, connections: { drainMs: 5000 } }, content: "sized", pressure: [100, "replaced"] },
      "drained at 105"
    ]
  ])("limits %s", (_, script, expected) => expect(end(script)).toBe(expected))
})
