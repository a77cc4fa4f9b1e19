/** Runs random commands against one function from two repositories, and predicts each result from the tables in "What a
 * deploy replaces" and "Rolling back" in the manual. */
import { expect } from "@effect/vitest"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as ProjectWorld from "./ProjectWorld.ts"

const settings = ["A", "B", "memoryMb", "attempts"] as const
const domains = ["x.test", "y.test"]

type Setting = typeof settings[number]
type Values = Partial<Record<Setting, number>>

interface Checkout {
  readonly remote: string
  file: Values
  domains: ReadonlyArray<string>
}

interface Version {
  readonly code: string
  /** Undefined after a file from the dashboard has taken over. */
  readonly source: string | undefined
  /** What the file said at the latest deploy, without the settings that were removed since. */
  readonly file: Values
  readonly flags: Values
  /** The variables that `shoal env` has unset, and nothing has set since. */
  readonly unset: ReadonlyArray<Setting>
}

const valuesOf = ({ file, flags }: Version): Values => ({ ...file, ...flags })

const pickBy = (values: Values, isWanted: (name: Setting) => boolean): Values =>
  Object.fromEntries(settings.filter((name) => name in values && isWanted(name)).map((name) => [name, values[name]]))

const withUnset = (version: Version, names: ReadonlyArray<Setting>): Version => {
  const stays = (name: Setting): boolean => !names.includes(name)
  const { file, flags, unset } = version
  return { ...version, file: pickBy(file, stays), flags: pickBy(flags, stays), unset: [...unset, ...names] }
}

const toRequest = ({ A, attempts, B, memoryMb }: Values) => ({
  env: { A: A?.toString(), B: B?.toString() },
  limits: { memoryMb },
  options: attempts === undefined ? {} : { jobs: { attempts } }
})

const pathOf = (name: Setting): string =>
  ({ A: "env.A", B: "env.B", memoryMb: "memoryMb", attempts: "jobs.attempts" })[name]

export const commands = {
  deploy: 10,
  edit: 8,
  update: 4,
  setEnv: 3,
  unsetEnv: 3,
  dropFile: 1,
  addDomain: 1,
  rollback: 4
}

export class FunctionHistory {
  readonly world = ProjectWorld.make()
  readonly outcomes: Array<string> = []
  readonly checkouts: ReadonlyArray<Checkout> = ["one", "two"].map((remote) => ({ remote, file: {}, domains: [] }))
  /** The versions that rollbacks visit, with the live one last, and the number of writes before each. */
  readonly stack: Array<readonly [Version, number]> = []
  readonly served = new Map<string, "file" | "hand">()
  readonly random: Prng.Prng
  key: string | undefined
  writes = 0
  counter = 0

  constructor(seed: number) {
    this.random = Prng.make(seed)
  }

  get live(): Version | undefined {
    return this.stack.at(-1)?.[0]
  }

  pick<A>(items: ReadonlyArray<A>): A {
    return items[Prng.below(this.random, items.length)] as A
  }

  oneIn(count: number): boolean {
    return Prng.below(this.random, count) === 0
  }

  /** Few values, so that a flag often repeats the file's. */
  value(): number {
    return this.pick([16, 17, 18])
  }

  /** One repository does most of the work. */
  checkout(): Checkout {
    return this.checkouts[this.oneIn(5) ? 1 : 0] as Checkout
  }

  become(version: Version) {
    const unset = version.unset.filter((name) => !(name in valuesOf(version)))
    this.stack.push([{ ...version, unset }, this.writes++])
  }

  edit() {
    const checkout = this.checkout()
    const name = this.pick(settings)
    checkout.file = this.oneIn(3)
      ? pickBy(checkout.file, (each) => each !== name)
      : { ...checkout.file, [name]: this.value() }
    if (this.oneIn(3)) checkout.domains = domains.filter(() => this.oneIn(2))
  }

  deploy() {
    const { live } = this
    const { domains: listed, file, remote } = this.checkout()
    const given: Values = this.oneIn(3) ? { [this.pick(settings)]: this.value() } : {}
    const flags = { isNameDerived: !this.oneIn(5), takeOver: this.oneIn(4), replace: this.oneIn(10) }
    const added = this.oneIn(10) ? [this.pick(domains)] : []
    const code = `code${this.counter++}`
    const digest = this.world.digest()
    const { body, status } = this.world.deployAlone("api", code, {
      ...toRequest({ ...file, ...given }),
      ...flags,
      // A shallow clone lacks the first commit.
      source: { path: "", remote, ...this.oneIn(2) && { commit: remote } },
      domains: [...listed, ...added],
      declared: { ...toRequest(file), domains: listed, flags: settings.filter((name) => name in given).map(pathOf) }
    })
    if ((live?.source ?? remote) !== remote && flags.isNameDerived && !flags.takeOver) {
      this.outcomes.push("function-taken")
      return expect([body, this.world.digest()]).toEqual([
        expect.objectContaining({ reason: "function-taken" }),
        digest
      ])
    }

    expect(status, JSON.stringify(body)).toBe(200)
    const earlier = flags.replace ? {} : live?.flags ?? {}
    const kept = pickBy(earlier, (name) => !(name in file) || file[name] === live?.file[name])
    const all = { ...kept, ...given }
    const next: Version = {
      code,
      source: remote,
      file,
      flags: pickBy(all, (name) => all[name] !== file[name]),
      unset: live?.unset ?? []
    }
    for (const name of settings) {
      if (name in kept && !(name in given)) this.outcomes.push(name in file ? "flag beat file" : "flag stayed")
      if (name in earlier && !(name in kept)) this.outcomes.push("edit beat flag")
      if (name in (live?.file ?? {}) && !(name in valuesOf(next))) this.outcomes.push("left the file")
    }

    for (const [domain, origin] of this.served) {
      if (origin === "hand" || [...listed, ...added].includes(domain)) continue
      this.served.delete(domain)
      this.outcomes.push("domain left the file")
    }
    for (const domain of added) this.served.set(domain, "hand")
    for (const domain of listed) this.served.set(domain, "file")
    this.become(next)
  }

  update() {
    const { live } = this
    if (live === undefined) return

    const name = this.pick(settings)
    const send = (body: object) =>
      expect(this.world.ask("b", "POST", "/system/functions/api/update", body).status).toBe(200)
    if (name in valuesOf(live) && this.oneIn(2)) {
      send(name === "A" || name === "B" ? { unset: [name] } : { reset: [pathOf(name)] })
      const isOther = (each: Setting): boolean => each !== name
      return this.become({ ...live, file: pickBy(live.file, isOther), flags: pickBy(live.flags, isOther) })
    }

    const value = this.value()
    if (value === valuesOf(live)[name]) return
    send(toRequest({ [name]: value }))
    this.become({ ...live, flags: { ...live.flags, [name]: value } })
  }

  setEnv() {
    if (this.live === undefined) return
    this.key = this.key !== undefined && this.oneIn(4) ? undefined : `key${this.counter++}`
    expect(this.world.setEnv("api", { KEY: this.key }).status).toBe(200)
    this.become(this.live)
  }

  /** Unsets a variable that came from the file, a flag or an update. */
  unsetEnv() {
    const { live } = this
    const name = this.pick(["A", "B"] as const)
    if (live === undefined || !(name in valuesOf(live))) return

    expect(this.world.setEnv("api", { [name]: undefined }).status).toBe(200)
    this.become(withUnset(live, [name]))
  }

  /** The dashboard sends only code, once the user has agreed to replace the function. */
  dropFile() {
    const { live } = this
    if (live === undefined) return

    const code = `code${this.counter++}`
    const unasked = this.world.deployAlone("api", code, { isNameDerived: true })
    expect(unasked.status).toBe(live.source === undefined ? 200 : 409)
    expect(this.world.deployAlone("api", code, { isNameDerived: true, takeOver: true }).status).toBe(200)
    this.become({ ...live, code, source: undefined })
  }

  addDomain() {
    if (this.live === undefined) return
    const domain = this.pick(domains)
    expect(this.world.ask("b", "POST", "/system/domains", { domain, function: "api" }).status).toBe(200)
    this.served.set(domain, "hand")
  }

  rollback() {
    const { live } = this
    if (live === undefined) return

    const behaviorOf = (version: Version) =>
      JSON.stringify([version.code, settings.map((name) => valuesOf(version)[name])])
    const at = this.stack.findLastIndex(([version]) => behaviorOf(withUnset(version, live.unset)) !== behaviorOf(live))
    const [target, written] = this.stack[at] ?? []
    // Only ten versions are sure to be retained.
    if (written !== undefined && this.writes - written > 9) return

    const { body } = this.world.ask("b", "POST", "/system/functions/api/rollback", {})
    if (target === undefined) return expect(body).toMatchObject({ reason: "no-version" })

    if (at < this.stack.length - 2) this.outcomes.push("rolled back past shoal env")
    if (live.unset.some((name) => name in valuesOf(target))) this.outcomes.push("stayed unset")
    this.stack.length = at + 1
    this.become(withUnset(target, live.unset))
  }

  check() {
    const { live } = this
    if (live === undefined) return

    const { env, limits, options } = this.world.live("api")
    const { A, attempts, B, memoryMb = 128 } = valuesOf(live)
    expect(this.world.state()).toEqual({
      api: live.code,
      ...Object.fromEntries([...this.served.keys()].map((_) => [_, "api"]))
    })
    expect([env, limits.memoryMb, options?.jobs?.attempts])
      .toEqual([{ A: A?.toString(), B: B?.toString(), KEY: this.key }, memoryMb, attempts])
  }
}
