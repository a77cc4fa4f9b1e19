/** Measures how long `shoal dev` takes to start, and to serve an edit. */
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { write } from "../../../bundler/Project.ts"
import * as Fleet from "../Fleet.ts"
import * as Cost from "./Cost.ts"
import * as Sources from "./Sources.ts"
import * as Wrangler from "./Wrangler.ts"

const port = Number(new URL(Fleet.urlOf(0)).port)
const pollMs = 20
const timeoutMs = 240_000
/** The pause before an edit, in which the previous one's work ends. */
const restMs = 1500

let edits = 0
const nextText = (): string => `edit ${++edits}.`

const shoalDev = (entry: string, path: string): ReadonlyArray<string> => [entry, "dev", path, "--port", String(port)]

/** Starts a server, and returns a function that stops it. */
const serve = (cwd: string, args: ReadonlyArray<string>): () => Promise<unknown> => {
  const log = Fs.openSync(`${Fleet.scratch}/dev.log`, "a")
  const env = { ...process.env, ...Wrangler.env, CI: "1" }
  const child = spawn(process.execPath, args, { cwd, env, stdio: ["pipe", log, log] })
  const exited = once(child, "exit")
  Fs.closeSync(log)
  return () => {
    child.kill()
    return exited
  }
}

/** Waits until each function responds with `text`. */
const awaitText = async (names: ReadonlyArray<string>, text: string): Promise<void> => {
  const deadline = performance.now() + timeoutMs
  for (const name of names) {
    while (!(await Fleet.request(0, `/function/${name}/`)).body.includes(text)) {
      if (performance.now() > deadline) throw new Error(`${name} did not respond with "${text}"`)
      await sleep(pollMs)
    }
  }
}

const edit = (folder: string, sourceOf: (text: string) => string): string => {
  const text = nextText()
  write(folder, { "hello/index.js": sourceOf(JSON.stringify(text)) })
  return text
}

export const start = async ({ rounds }: { readonly rounds: number }): Promise<void> => {
  const folder = Sources.makeDirectory()
  const [own, ...older] = Sources.releases().map(({ entry, name }) => ({ name, args: shoalDev(entry, "hello") }))
  const servers = [own ?? [], { name: "wrangler dev", args: Wrangler.dev("hello/index.js", port) }, older].flat()
  const measure = async ({ args }: (typeof servers)[number]): Promise<Cost.Cost> => {
    const text = edit(folder, Sources.hono)
    const response = Cost.of(() => awaitText(["hello"], text))
    const stop = serve(folder, args)
    return response.finally(stop)
  }

  // The first start fills the compile cache.
  await Fleet.inTurn(servers, measure)
  Cost.report("shoal dev, to the first response", await Cost.inRounds(servers, rounds, measure), 1)
}

/** Starts `shoal dev`, and times its reloads. `change` edits a file, and returns the new response. */
const measureReloads = async (
  { args, change, folder, names }: {
    readonly folder: string
    readonly args: ReadonlyArray<string>
    readonly names: ReadonlyArray<string>
    readonly change: () => string
  },
  rounds: number
): Promise<ReadonlyArray<Cost.Cost>> => {
  const first = change()
  const stop = serve(folder, args)
  await awaitText(names, first)

  // Discards one reload, which may overlap with work that the start has left.
  const [, ...costs] = await Fleet.inTurn(Array.from({ length: rounds + 1 }), async () => {
    await sleep(restMs)
    return Cost.of(() => awaitText(names, change()))
  })
  await stop()
  return costs
}

export const reload = async ({ rounds }: { readonly rounds: number }): Promise<void> => {
  const folder = Sources.makeDirectory()
  Sources.addShoal(folder)

  const kinds = [["an Effect function", Sources.effect], ["a Hono function", Sources.hono]] as const
  const series = await Fleet.inTurn(kinds, async ([name, sourceOf]) => {
    const server = { folder, args: shoalDev(Fleet.cli, "hello"), names: ["hello"] }
    return { name, costs: await measureReloads({ ...server, change: () => edit(folder, sourceOf) }, rounds) }
  })
  Cost.report("a reload", series, 2.7)
}

export const shared = async ({ rounds, sharing }: Readonly<Record<"rounds" | "sharing", number>>): Promise<void> => {
  const names = Sources.namesOf(sharing)
  const folder = Sources.makeProject(names)
  const change = (): string => {
    const text = nextText()
    write(folder, Sources.shared(text))
    return text
  }

  const series = await Fleet.inTurn(Sources.releases(), async ({ entry, name }) => ({
    name,
    costs: await measureReloads({ folder, args: shoalDev(entry, "."), names, change }, rounds)
  }))
  Cost.report(`a reload of a file that ${sharing} functions share`, series, 0.5)
}
