/** Runs random commands against a project, and compares the cluster with a model of its revisions. Set SEED and SEEDS to
 * try other histories. */
import { expect, it } from "@effect/vitest"
import process from "node:process"
import * as Prng from "../../../src/library/swim/Prng.ts"
import type { Outcome } from "../../../src/platform/api/ProjectSchemas.ts"
import type { Asked } from "../admin/AdminWorld.ts"
import * as ProjectWorld from "./ProjectWorld.ts"

/** Maps each function to its code, and each domain to its function. */
type State = Readonly<Record<string, string | undefined>>

const names = ["a", "b", "c", "d", "e"]
const withData = ["a", "b", "c"]
const domains = ["x.test", "y.test", "x.test/api"]
/** A domain would otherwise set `NODE_ENV`, and so change the version. */
const settings = { options: { kv: { DATA: true } }, env: { NODE_ENV: "test" } }

const without = (state: State, isGone: (name: string) => boolean): State =>
  Object.fromEntries(Object.entries(state).filter(([key, value = ""]) => !isGone(domains.includes(key) ? value : key)))

const isSame = (a: State, b: State = {}): boolean => [...names, ...domains].every((key) => a[key] === b[key])

class History {
  readonly world = ProjectWorld.make({ filled: withData.map((name) => `${name}/DATA`) })
  readonly revisions = new Map<number, { readonly state: State; readonly parent: number }>([[0, {
    state: {},
    parent: 0
  }]])
  readonly erased = new Set<string | undefined>()
  readonly outcomes: Array<string> = []
  source: State = { a: "a0", b: "b0", "x.test": "a" }
  live: State = {}
  current = 0
  counter = 1
  readonly random: Prng.Prng

  constructor(seed: number) {
    this.random = Prng.make(seed)
  }

  pick<A>(items: ReadonlyArray<A>): A {
    return items[Prng.below(this.random, items.length)] as A
  }

  /** A state that differs from the current revision becomes the next one. */
  record(state: State) {
    if (isSame(state, this.revisions.get(this.current)?.state)) return
    this.revisions.set(this.revisions.size, { state, parent: this.current })
    this.current = this.revisions.size - 1
  }

  /** Returns the outcome, or the reason for a refusal, which must have written nothing. */
  run(command: () => Asked): Outcome | string {
    const digest = this.world.digest()
    const { body, status } = command()
    if (status === 200) return body as Outcome
    const { reason } = body as { reason: string }
    this.outcomes.push(reason)
    expect(this.world.digest()).toBe(digest)
    return reason
  }

  edit() {
    const [name, other] = [this.pick(names), this.pick(names)]
    const kind = this.pick(["code", "code", "domain", "rename", "rename", "delete", "none"])
    if (kind === "code") this.source = { ...this.source, [name]: `${name}${this.counter++}` }
    else if (!(name in this.source)) return
    else if (kind === "domain") this.source = { ...this.source, [this.pick(domains)]: name }
    else if (kind === "delete" && other !== name && other in this.source) {
      this.source = without(this.source, (each) => each === name)
    } else if (kind === "rename" && !(other in this.source)) {
      const rename = (each = "") => each === name ? other : each
      this.source = Object.fromEntries(Object.entries(this.source).map((pair) => pair.map(rename)))
    }
  }

  deploy() {
    this.edit()
    const { live, source } = this
    const flags = { prune: this.pick([true, true, false]), startEmpty: this.pick([true, false]) }
    const functions = names.filter((name) => name in source)
      .map((
        name
      ) => [name, { code: source[name], ...settings, domains: domains.filter((each) => source[each] === name) }])
    const result = this.run(() => this.world.deploy(Object.fromEntries(functions), flags))

    const taken = domains.filter((each) => each in source && each in live && !(`${live[each]}` in source))
    const losesData = taken.some((each) => withData.includes(`${live[each]}`) && !(`${source[each]}` in live))
    if (losesData && !flags.startEmpty) return expect(result).toBe("data-left-behind")
    if (taken.length > 0 && !flags.prune) return expect(result).toBe("domain-taken")

    this.live = without({ ...live, ...source }, (name) => flags.prune && !(name in source))
    this.record(live)
    this.record(this.live)
    const leftBehind = withData.filter((name) => name in live && !(name in this.live)).map((_) => ({
      name: `${_}/DATA`
    }))
    expect(result).toMatchObject({ revision: this.current, leftBehind })
  }

  deployAlone() {
    const name = this.pick(names)
    if (!(name in this.live)) return
    const code = `${name}${this.counter++}`
    expect(this.world.deployAlone(name, code, settings).status).toBe(200)
    this.live = { ...this.live, [name]: code }
    if (name in this.source && this.pick([true, false])) this.source = { ...this.source, [name]: code }
  }

  remove() {
    const name = this.pick(names)
    const cancelJobs = this.pick([true, false])
    this.world.ask("b", "DELETE", "/system/functions", { functionName: name, cancelJobs })
    if (name in this.live || !cancelJobs) {
      for (const { state } of this.revisions.values()) this.erased.add(state[name])
    }
    this.live = without(this.live, (each) => each === name)
  }

  rollback() {
    const revision = this.pick([undefined, this.pick([...this.revisions.keys()].slice(-6))])
    const target = revision ?? this.revisions.get(this.current)?.parent ?? 0
    const { state = {} } = this.revisions.get(target) ?? {}
    const digest = this.world.digest()
    const plan = this.run(() => this.world.rollback({ revision, dryRun: true }))
    expect(this.world.digest()).toBe(digest)

    const result = this.run(() => this.world.rollback({ revision }))
    if (typeof result === "string") {
      expect(plan).toBe(result)
      const isErased = Object.values(state).some((code) => this.erased.has(code))
      const isTooOld = target === 0 || target < this.revisions.size - 11
      return expect(result === "no-version" ? isTooOld : result === "revision-incomplete" && isErased, result).toBe(
        true
      )
    }

    expect(plan).toMatchObject({ revision: target, functions: result.functions })
    this.record(this.live)
    expect([result.revision, result.formerRevision ?? target]).toEqual([target, this.current])
    this.outcomes.push(target > this.current ? "forward" : "back")
    this.current = target
    this.live = state
  }
}

it("reaches the description that each command names, or changes nothing", () => {
  const first = Number(process.env["SEED"] ?? 1)
  const outcomes = new Set<string>()
  for (let seed = first; seed < first + Number(process.env["SEEDS"] ?? 15); seed++) {
    const history = new History(seed)
    const commands = Object.entries({ deploy: 8, deployAlone: 3, rollback: 6, remove: 1 })
      .flatMap(([name, weight]) => Array<"deploy">(weight).fill(name as "deploy"))
    history.world.deployAlone("bank", "bank0", { domains: ["bank.test"] })
    for (let step = 0; step < 60; step++) {
      const command = history.pick(commands)
      try {
        history[command]()
        expect(history.world.state()).toEqual({ ...history.live, bank: "bank0", "bank.test": "bank" })
      } catch (cause) {
        throw new Error(`SEED=${seed} failed at step ${step}, a ${command}`, { cause })
      }
    }
    for (const outcome of history.outcomes) outcomes.add(outcome)
  }
  expect([...outcomes].sort()).toEqual([
    "back",
    "data-left-behind",
    "domain-taken",
    "forward",
    "no-version",
    "revision-incomplete"
  ])
})
