/** Runs random commands against a project and a single function, and compares the cluster with a model of the manual.
 * Set SEED and SEEDS to try other histories. */
import { expect, it } from "@effect/vitest"
import process from "node:process"
import * as Prng from "../../../src/library/swim/Prng.ts"
import type { Listed, Outcome } from "../../../src/platform/api/ProjectSchemas.ts"
import type { Asked } from "../admin/AdminWorld.ts"
import { commands as functionCommands, FunctionHistory } from "./FunctionHistory.ts"
import * as ProjectWorld from "./ProjectWorld.ts"

/** Maps each function to its code, and each domain to its function. */
type State = Readonly<Record<string, string | undefined>>

interface Revision {
  readonly state: State
  readonly parent: number
  readonly cause: "deploy" | "removal" | "single functions"
}

const names = ["a", "b", "c", "d", "e"]
const withData = ["a", "b", "c"]
const withoutData = ["d", "e"]
const domains = ["x.test", "y.test", "x.test/api"]
/** A domain would otherwise set `NODE_ENV`, and so change the version. */
const settings = { options: { kv: { DATA: true } }, env: { NODE_ENV: "test" } }

/** Drops the functions that are gone, and the domains without a function. */
const without = (state: State, isGone: (name: string) => boolean = () => false): State =>
  Object.fromEntries(
    Object.entries(state).filter(([key, value]) => {
      const name = domains.includes(key) ? value : key
      return name !== undefined && state[name] !== undefined && !isGone(name)
    })
  )

const differences = (a: State, b: State) => [...names, ...domains].filter((key) => a[key] !== b[key])

class History {
  readonly world = ProjectWorld.make({ filled: withData.map((name) => `${name}/DATA`) })
  readonly revisions: Array<Revision> = [{ state: {}, parent: 0, cause: "removal" }]
  readonly erased = new Set<string | undefined>()
  readonly outcomes: Array<string> = []
  /** The value that `shoal env` has given KEY in each live function. */
  readonly keys = new Map<string, string | undefined>()
  /** The functions whose KEY has changed since the latest deploy. */
  readonly freshKeys = new Set<string>()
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

  at(revision: number): Revision {
    return this.revisions[revision] as Revision
  }

  record(state: State, cause: Revision["cause"]) {
    this.current = this.revisions.push({ state, parent: this.current, cause }) - 1
    if (cause !== "single functions") this.freshKeys.clear()
  }

  /** Changes to single functions are saved as a revision first. A variable alone may be, before a deploy's changes. */
  saveSingleChanges(withVariables: boolean) {
    const { revisions, undone = [] } = this.world.ask("b", "GET", "/system/projects/shop").body as Listed
    const isSaved = [...revisions, ...undone].some((_) => _.number === this.revisions.length && _.isManual)
    const differs = differences(this.live, this.at(this.current).state).length > 0
    if (differs || !withVariables) expect(isSaved).toBe(differs)
    if (isSaved) this.record(this.live, "single functions")
  }

  become(state: State) {
    this.live = state
    for (const name of names) {
      if (!(name in state)) {
        for (const each of [this.keys, this.freshKeys]) each.delete(name)
      }
    }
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
    const kind = this.pick([
      "code",
      "code",
      "code",
      "domain",
      "domain",
      "undeclare",
      "rename",
      "rename",
      "delete",
      "none",
      "none"
    ])
    if (kind === "code") this.source = { ...this.source, [name]: `${name}${this.counter++}` }
    else if (!(name in this.source)) return
    else if (kind === "domain") this.source = { ...this.source, [this.pick(domains)]: name }
    else if (kind === "undeclare") this.source = without({ ...this.source, [this.pick(domains)]: undefined })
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
    const declare = (name: string) => ({
      code: source[name],
      ...settings,
      domains: domains.filter((each) => source[each] === name)
    })
    const functions = names.filter((name) => name in source).map((name) => [name, declare(name)])
    const result = this.run(() => this.world.deploy(Object.fromEntries(functions), flags))

    const taken = domains.filter((each) => each in source && each in live && !(`${live[each]}` in source))
    // Every function with data has had keys from the start, and the others never get any.
    const isRenamed = taken.some((each) => withData.includes(`${live[each]}`) && !(`${source[each]}` in live))
    const emptied = domains.filter((each) =>
      withData.includes(`${live[each]}`) && withoutData.includes(`${source[each]}`)
    )
    const areNeighbors = (each: string) => `${source[each]}` in live && (`${live[each]}` in source || !flags.prune)
    if ((isRenamed || !emptied.every(areNeighbors)) && !flags.startEmpty) return expect(result).toBe("data-left-behind")
    // A pruned function's binding has a successor only in some histories, which the guard's own tests tell apart.
    if (result === "data-left-behind") {
      return expect([
        flags.startEmpty,
        withoutData.some((each) => each in { ...live, ...source })
      ]).toEqual([false, true])
    }
    if (taken.length > 0 && !flags.prune) return expect(result).toBe("domain-taken")
    if (emptied.length > 0 && !flags.startEmpty) expect(JSON.stringify(result)).toContain("if this is a rename")

    // A domain goes when it leaves the files of a function that the project still declares.
    const dropped = domains.filter((each) => `${live[each]}` in source).map((each) => [each, undefined])
    const next = without(
      { ...live, ...Object.fromEntries(dropped), ...source },
      (name) => flags.prune && !(name in source)
    )
    const changesSomething = differences(live, next).length > 0
    this.saveSingleChanges(changesSomething)
    if (changesSomething) this.record(next, "deploy")
    else this.outcomes.push("idle deploy")
    this.become(next)
    const leftBehind = withData.filter((name) => name in live && !(name in next)).map((_) => ({ name: `${_}/DATA` }))
    expect(result).toMatchObject({ revision: this.current, leftBehind })
  }

  hotfix() {
    const name = this.pick(names)
    if (!(name in this.live)) return
    const code = `${name}${this.counter++}`
    expect(this.world.deployAlone(name, code, settings).status).toBe(200)
    this.live = { ...this.live, [name]: code }
    if (name in this.source && this.pick([true, false])) this.source = { ...this.source, [name]: code }
  }

  setEnv() {
    const name = this.pick(names)
    if (!(name in this.live)) return
    const KEY = this.keys.get(name) !== undefined && this.pick([true, false, false]) ? undefined : `${this.counter++}`
    expect(this.world.setEnv(name, { KEY }).status).toBe(200)
    this.keys.set(name, KEY)
    // Setting a variable and unsetting it again, with no command in between, leaves no trace.
    if (KEY === undefined) this.freshKeys.delete(name)
    else this.freshKeys.add(name)
  }

  remove() {
    const name = this.pick(names)
    const cancelJobs = this.pick([true, false])
    this.world.ask("b", "DELETE", "/system/functions", { functionName: name, cancelJobs })
    if (name in this.live || !cancelJobs) {
      for (const { state } of this.revisions) this.erased.add(state[name])
    }
    this.become(without(this.live, (each) => each === name))
  }

  removeProject() {
    if (Object.keys(this.live).length === 0) return
    expect(this.world.ask("b", "DELETE", "/system/projects/shop", {}).status).toBe(200)
    this.saveSingleChanges(true)
    this.record({}, "removal")
    this.become({})
  }

  /** A plain rollback undoes the latest deploy that changed something, and leaves everything else alone. */
  plainRollback() {
    let deploy = this.at(this.current)
    while (deploy.cause === "single functions") deploy = this.at(deploy.parent)
    const { cause, state: earlier } = this.at(deploy.parent)
    const changed = differences(earlier, deploy.state)
    const state = without({ ...this.live, ...Object.fromEntries(changed.map((key) => [key, earlier[key]])) })
    const isFirst = deploy === this.at(0) || (cause === "removal" && deploy.cause === "deploy")
    return { target: deploy.parent, state, restored: changed.map((key) => earlier[key]), isFirst }
  }

  rollbackTo(target: number) {
    const { state } = this.at(target)
    return { target, state, restored: Object.values(state), isFirst: false }
  }

  rollback() {
    const revision = this.pick([undefined, undefined, this.pick([...this.revisions.keys()].slice(-6))])
    const options = { revision, keepEnv: this.pick([true, false]) }
    const { isFirst, restored, state, target } = revision === undefined
      ? this.plainRollback()
      : this.rollbackTo(revision)
    const digest = this.world.digest()
    const plan = this.run(() => this.world.rollback({ ...options, dryRun: true }))
    expect(this.world.digest()).toBe(digest)

    const result = this.run(() => this.world.rollback(options))
    if (isFirst) return expect(result).toBe("no-version")
    if (typeof result === "string") {
      expect(plan).toBe(result)
      const isErased = restored.some((code) => code !== undefined && this.erased.has(code))
      const isTooOld = target === 0 || target < this.revisions.length - 11
      const isJustified = result === "no-version" ? isTooOld : result === "revision-incomplete" && isErased
      return expect(isJustified, result).toBe(true)
    }

    expect(plan).toMatchObject({ revision: target, functions: result.functions })
    const warned = (name: string, text: string) =>
      result.warnings.some((each) => each.includes(text) && each.split(":")[0]?.split(/\W+/).includes(name))
    for (const name of names) expect(warned(name, "left alone"), name).toBe(state[name] !== this.at(target).state[name])
    if (names.some((name) => warned(name, "left alone"))) this.outcomes.push("left alone")

    const fresh = new Set(this.freshKeys)
    this.saveSingleChanges(false)
    expect([result.revision, result.formerRevision ?? target]).toEqual([target, this.current])
    for (const name of names.filter((each) => each in state)) {
      const isUndone = warned(name, "shoal env")
      // Only --to, without --keep-env, may undo a variable, and only one that a revision has recorded.
      if (isUndone) expect([revision === undefined, options.keepEnv, fresh.has(name)]).toEqual([false, false, false])
      if (isUndone || !(name in this.live)) this.keys.set(name, this.world.variables(name)["KEY"])
    }

    this.outcomes.push(target > this.current ? "forward" : "back")
    this.current = target
    this.become(state)
  }
}

it("reaches the state that the guide describes for each command, or changes nothing", () => {
  const first = Number(process.env["SEED"] ?? 1)
  const outcomes = new Set<string>()
  for (let seed = first; seed < first + Number(process.env["SEEDS"] ?? 15); seed++) {
    const history = new History(seed)
    const commands = Object.entries({ deploy: 16, hotfix: 5, setEnv: 8, rollback: 12, remove: 2, removeProject: 1 })
      .flatMap(([name, weight]) => Array<"deploy">(weight).fill(name as "deploy"))
    history.world.deployAlone("bank", "bank0", { domains: ["bank.test"] })
    for (let step = 0; step < 60; step++) {
      const command = history.pick(commands)
      try {
        history[command]()
        expect(history.world.state()).toEqual({ ...history.live, bank: "bank0", "bank.test": "bank" })
        for (const name of names.filter((each) => each in history.live)) {
          expect(history.world.variables(name)["KEY"], name).toBe(history.keys.get(name))
        }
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
    "idle deploy",
    "left alone",
    "no-version",
    "revision-incomplete"
  ])
})

it("keeps and removes a single function's settings as the guide describes, whichever source deploys it", () => {
  const first = Number(process.env["SEED"] ?? 1)
  const commands = Object.entries(functionCommands)
    .flatMap(([name, weight]) => Array<"deploy">(weight).fill(name as "deploy"))
  const outcomes = new Set<string>()
  for (let seed = first; seed < first + Number(process.env["SEEDS"] ?? 15); seed++) {
    const history = new FunctionHistory(seed)
    for (let step = 0; step < 80; step++) {
      const command = history.pick(commands)
      try {
        history[command]()
        history.check()
      } catch (cause) {
        throw new Error(`SEED=${seed} failed at step ${step}, a ${command}`, { cause })
      }
    }
    for (const outcome of history.outcomes) outcomes.add(outcome)
  }
  expect([...outcomes].sort()).toEqual([
    "domain left the file",
    "edit beat flag",
    "flag beat file",
    "flag stayed",
    "function-taken",
    "left the file",
    "rolled back past shoal env",
    "stayed unset"
  ])
})
