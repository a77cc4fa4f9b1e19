/** Observes an upgrade as a user would, through the CLI and function calls. */
import { assert } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import type { ReleaseStatus } from "../../../../src/platform/api/Schemas.ts"
import * as TestCertificates from "../../../platform/certificates/TestCertificates.ts"
import * as Installed from "../../../tools/Installed.ts"
import { waitUntil } from "../../../tools/Waiting.ts"
import * as Load from "../../e2e/UpgradeLoad.ts"
import * as Images from "./Images.ts"
import type { Host } from "./Machine.ts"

export interface Target {
  readonly urls: ReadonlyArray<string>
  readonly site?: Load.Site
}

interface Options {
  readonly key: string
  /** These must cover all nodes. */
  readonly urls: ReadonlyArray<string>
  /** The URLs of a load balancer in front of the public listeners. */
  readonly public?: { readonly http: string; readonly https: string }
}

interface Calls {
  readonly answered: number
  readonly losses: ReadonlyArray<Load.Loss>
  readonly releases: ReadonlyArray<string>
}

const perSecond = 60
/** Environment variables that shorten an upgrade to seconds. */
export const quick = "SHOAL_RELEASE_HOLD=1s SHOAL_RELEASE_CALLS=50 SHOAL_RELEASE_SHARES=20%"

/** Pauses after each miss, because running the CLI without a break would take a core from the nodes. */
const poll = <A>(what: string, check: () => Promise<A>): Promise<A> =>
  waitUntil(what, () => check().catch((error: unknown) => sleep(2000).then(() => Promise.reject(error))))

/** Returns the manual's command block that contains `words`, so that tests run the documented commands. */
export const documented = (page: string, words: string): string => {
  const text = Fs.readFileSync(Path.resolve(import.meta.dirname, "../../../../docs", page), "utf8")
  const found = text.match(/^```sh\n[^]*?^```/gm)?.find((block) => block.includes(words))
  assert.isDefined(found, `${page} has no commands with ${words}`)
  return found.slice("```sh\n".length, -"```".length)
}

export const newKey = async (machine: Host): Promise<string> =>
  (await machine.run(process.execPath, Installed.get().bin, "key", "generate")).trim()

export class Trial {
  readonly #machine: Host
  readonly #urls: ReadonlyArray<string>
  readonly #key: string
  readonly #public: Options["public"]
  readonly #targets: Array<Target>

  constructor(machine: Host, { key, public: listeners, urls }: Options) {
    this.#public = listeners
    this.#targets = [{ urls: urls.map((url) => `${url}/function/work`) }]
    this.#machine = machine
    this.#urls = urls
    this.#key = Path.join(machine.folder, "trial.key")
    Fs.writeFileSync(this.#key, key, { mode: 0o600 })
  }

  shoal(...args: ReadonlyArray<string>): Promise<string> {
    const known = ["--server", this.#urls[0] ?? "", "--key-file", this.#key]
    return this.#machine.run(process.execPath, Installed.get().bin, ...args, ...known)
  }

  /** Waits until three nodes are members, and `count` finds three pods or containers. */
  async whole(count: () => Promise<number> = () => Promise.resolve(3)): Promise<void> {
    await poll("three nodes", async () => {
      const members: ReadonlyArray<{ readonly status: string }> = JSON.parse(await this.shoal("members", "--json"))
      const running = await count()
      if (running === 3 && members.filter(({ status }) => status === "alive").length === 3) return true
      throw new Error(`${running} are running\n${await this.shoal("members")}${await this.shoal("upgrade", "status")}`)
    })
  }

  async deploy(): Promise<void> {
    const file = Path.join(this.#machine.folder, "work.js")
    Fs.writeFileSync(file, Load.source)
    await this.shoal("deploy", file)
    if (this.#public !== undefined) await this.#publish(this.#public)
  }

  /** Adds a domain for each public listener, because a domain with a certificate is not served over plain HTTP. */
  async #publish({ http, https }: NonNullable<Options["public"]>): Promise<void> {
    const [plain, secure] = ["plain.example.com", "secure.example.com"]
    const { chain, key } = TestCertificates.create([secure])
    const file = Path.join(this.#machine.folder, "site.pem")
    Fs.writeFileSync(file, chain + key)
    await this.shoal("cert", "add", file)
    for (const host of [plain, secure]) await this.shoal("domains", "add", host, "work")
    this.#targets.push({ urls: [http], site: { host: plain } }, { urls: [https], site: { host: secure, ca: chain } })
  }

  /** Applies a change under load and returns the call results for each listener. */
  async calling(change: () => Promise<void>): Promise<ReadonlyArray<Calls>> {
    const main = Path.join(import.meta.dirname, "LoadMain.ts")
    const child = this.#machine.start(process.execPath, main, String(perSecond), JSON.stringify(this.#targets))
    let text = ""
    child.stdout?.setEncoding("utf8").on("data", (part: string) => (text += part))
    const ended = new Promise((resolve) => child.once("close", resolve))
    try {
      await change()
    } finally {
      child.stdin?.end()
      await ended
    }
    return JSON.parse(text)
  }

  /** Applies a change under load, and requires that no call is lost and that both releases respond on each listener. */
  async underCalls(change: () => Promise<void>): Promise<void> {
    const results = await this.calling(change)
    console.log(`calls answered on each listener: ${results.map(({ answered }) => answered).join(", ")}`)
    const lost = results.flatMap(({ losses }) => losses).toSorted((a, b) => a.startedAt - b.startedAt)
    const lines = lost.map(({ endedAt, startedAt, url, why }) =>
      `${Math.round(startedAt)}-${Math.round(endedAt)} ms ${url} ${why.slice(0, 100)}`
    )
    assert.strictEqual(lost.length, 0, `lost calls:\n${lines.join("\n")}`)
    for (const { releases } of results) assert.sameMembers([...releases], ["first", Images.next])
  }

  /** Waits until every node runs `version`, timing out only when progress stops. */
  async settled(version: string): Promise<ReleaseStatus> {
    for (let last = "";;) {
      const found = await poll(`every node to run ${version}`, async () => {
        const status: ReleaseStatus = JSON.parse(await this.shoal("upgrade", "status", "--json"))
        const { found, problem, release, running } = status
        const seen = JSON.stringify({ running, found, problem, steps: release?.steps.map(({ text }) => text) })
        const isThere = release?.phase === "over" && release.to === version && running === version
        if (isThere || seen !== last) return { isThere, status, seen }
        throw new Error(seen)
      })
      if (found.isThere) return found.status
      last = found.seen
    }
  }

  /** Publishes the next release and waits until every node runs it. */
  async forth(offer: () => Promise<void>): Promise<void> {
    await this.underCalls(async () => {
      await offer()
      await this.shoal("upgrade", "apply", Images.versions.next).catch(() => "it has begun by itself")
      await this.settled(Images.versions.next)
    })
  }

  async back(): Promise<void> {
    await this.underCalls(async () => {
      await this.shoal("upgrade", "abort")
      await this.settled(Images.versions.first)
    })
  }
}
