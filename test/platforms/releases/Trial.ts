/** Observes an upgrade as a user would, through the CLI and function calls. */
import { assert } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import type { ReleaseStatus } from "../../../src/admin/Schemas.ts"
import * as Load from "../../e2e/UpgradeLoad.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Built from "../Built.ts"
import * as Images from "./Images.ts"
import type { Host } from "./Machine.ts"

interface Calls {
  readonly losses: ReadonlyArray<Load.Loss>
  readonly releases: ReadonlyArray<string>
}

const perSecond = 60
/** Environment variables that shorten an upgrade to seconds. */
export const quick = "SHOAL_RELEASE_HOLD=1s SHOAL_RELEASE_CALLS=50 SHOAL_RELEASE_SHARES=20%"

/** Returns the manual's command block that contains `words`, so that tests run the documented commands. */
export const documented = (page: string, words: string): string => {
  const text = Fs.readFileSync(Path.resolve(import.meta.dirname, "../../../docs", page), "utf8")
  const found = text.match(/^```sh\n[^]*?^```/gm)?.find((block) => block.includes(words))
  assert.isDefined(found, `${page} has no commands with ${words}`)
  return found.slice("```sh\n".length, -"```".length)
}

const entry = Path.join(Built.dist, "cli/shoal.js")

export const newKey = async (machine: Host): Promise<string> =>
  (await machine.run(process.execPath, entry, "key", "generate")).trim()

export class Trial {
  readonly #machine: Host
  readonly #urls: ReadonlyArray<string>
  readonly #key: string

  /** `urls` must cover all nodes. */
  constructor(machine: Host, { key, urls }: { readonly key: string; readonly urls: ReadonlyArray<string> }) {
    this.#machine = machine
    this.#urls = urls
    this.#key = Path.join(machine.folder, "trial.key")
    Fs.writeFileSync(this.#key, key, { mode: 0o600 })
  }

  shoal(...args: ReadonlyArray<string>): Promise<string> {
    const known = ["--server", this.#urls[0] ?? "", "--key-file", this.#key]
    return this.#machine.run(process.execPath, entry, ...args, ...known)
  }

  /** Waits until three nodes are members, and `count` finds three pods or containers. */
  async whole(count: () => Promise<number> = () => Promise.resolve(3)): Promise<void> {
    await waitUntil("three nodes", async () => {
      const members: ReadonlyArray<{ readonly status: string }> = JSON.parse(await this.shoal("members", "--json"))
      return await count() === 3 && members.filter(({ status }) => status === "alive").length === 3
    })
  }

  async deploy(): Promise<void> {
    const file = Path.join(this.#machine.folder, "work.js")
    Fs.writeFileSync(file, Load.source)
    await this.shoal("deploy", file)
  }

  /** Applies a change under load and returns the call results. */
  async calling(change: () => Promise<void>): Promise<Calls> {
    const main = Path.join(import.meta.dirname, "LoadMain.ts")
    const urls = this.#urls.map((url) => `${url}/function/work`)
    const child = this.#machine.start(process.execPath, main, String(perSecond), ...urls)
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

  /** Applies a change under load, requires that no call is lost, and returns the releases that responded. */
  async underCalls(change: () => Promise<void>): Promise<ReadonlyArray<string>> {
    const { losses, releases } = await this.calling(change)
    assert.deepStrictEqual(losses, [])
    return releases
  }

  /** Waits until every node runs `version`, timing out only when progress stops. */
  async settled(version: string): Promise<ReleaseStatus> {
    for (let last = "";;) {
      const found = await waitUntil(`every node to run ${version}`, async () => {
        const status: ReleaseStatus = JSON.parse(await this.shoal("release", "status", "--json"))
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
    const releases = await this.underCalls(async () => {
      await offer()
      await this.shoal("release", "apply", Images.versions.next).catch(() => "it has begun by itself")
      await this.settled(Images.versions.next)
    })
    assert.sameMembers([...releases], ["first", Images.next])
  }

  async back(): Promise<void> {
    await this.underCalls(async () => {
      await this.shoal("release", "abort")
      await this.settled(Images.versions.first)
    })
  }
}
