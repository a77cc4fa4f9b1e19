/** Measures a project's first deploy, and a restore with its backup. Each runs on three new nodes. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { shoal } from "../../../system/e2e/LocalCluster.ts"
import * as Fleet from "../Fleet.ts"
import * as Cost from "./Cost.ts"
import * as Sources from "./Sources.ts"

const nodes = [0, 1, 2]
/** The pause in which new nodes finish starting. */
const settleMs = 2000
const namespace = "sessions"

/** Runs a command, and returns its output. */
type Command = (args: string, cwd?: string) => Promise<string>

const withCluster = async <A>({ entry }: Sources.Release, run: (command: Command) => Promise<A>): Promise<A> => {
  const env = {
    SHOAL_SERVER: Fleet.urlOf(0),
    SHOAL_KEY_FILE: `${Fleet.scratch}/key`,
    XDG_CACHE_HOME: Fs.mkdtempSync(Path.join(Fleet.scratch, "cache-"))
  }
  const command: Command = async (args, cwd = Fleet.scratch) => {
    const { code, stderr, stdout } = await shoal(args.split(" "), { cwd, entry, env, timeoutMs: 600_000 })
    if (code !== 0) throw new Error(`shoal ${args} failed: ${stderr.slice(-2000)}`)
    return stdout
  }
  await Fleet.inTurn(nodes, (node) => Fleet.start(node, "required", { entry, flags: ["--linger", "0s"] }))
  await sleep(settleMs)

  const result = await run(command)
  await Promise.all(nodes.map(Fleet.stop))
  for (const node of nodes) Fs.rmSync(`${Fleet.scratch}/n${node}`, { recursive: true, maxRetries: 10 })
  return result
}

export const deploy = async (
  { functions, rounds }: Readonly<Record<"functions" | "rounds", number>>
): Promise<void> => {
  const names = Sources.namesOf(functions)
  const folder = Sources.makeProject(names)
  const series = await Cost.inRounds(Sources.releases(), rounds, (release) =>
    withCluster(release, async (command) => {
      const cost = await Cost.of(() => command("deploy", folder))
      for (const name of names) {
        const reply = await Fleet.request(2, `/function/${name}`)
        if (reply.body !== `${name} first`) throw new Error(`${name} responded with ${Fleet.describe(reply)}`)
      }
      return cost
    }))
  Cost.report(`the first deploy of ${functions} functions`, series, 0.5)
}

const toEntry = (at: number) => ({
  key: `session/${at}`,
  value: JSON.stringify({ user: at, roles: ["member"], note: "x".repeat(at % 300) })
})

export const restore = async ({ keys, rounds }: Readonly<Record<"keys" | "rounds", number>>): Promise<void> => {
  const releases = Sources.releases()
  Fs.writeFileSync(`${Fleet.scratch}/keys.json`, JSON.stringify(Array.from({ length: keys }, (_, at) => toEntry(at))))
  // Every release can read the backup of the oldest.
  for (const oldest of releases.slice(-1)) {
    await withCluster(oldest, async (command) => {
      await command(`kv import ${namespace} keys.json`)
      await command("backup original.shoal")
    })
  }

  const results = await Cost.inRounds(releases, rounds, (release) =>
    withCluster(release, async (command) => {
      const restore = await Cost.of(() => command("restore original.shoal"))
      const backup = await Cost.of(() => command("backup copy.shoal"))
      const { body } = await Fleet.admin(2, "/system/kv/namespaces")
      if (!body.includes(`"name":"${namespace}","keys":${keys},`)) throw new Error(`keys are missing: ${body}`)
      Fs.rmSync(`${Fleet.scratch}/copy.shoal`)
      return { restore, backup }
    }))
  const seriesOf = (step: "backup" | "restore") =>
    results.map(({ costs, name }) => ({ name, costs: costs.map((each) => each[step]) }))
  Cost.report(`a restore of ${keys} keys`, seriesOf("restore"), 0.5)
  Cost.report(`a backup of ${keys} keys`, seriesOf("backup"))
}
