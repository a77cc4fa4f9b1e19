/** Compares the CPU time of writes and reads of random keys with Valkey's and Miniflare's. */
import * as Goal from "../Goal.ts"
import * as Baselines from "./Baselines.ts"
import * as Database from "./Database.ts"
import * as Meter from "./Meter.ts"
import * as Store from "./Store.ts"

/** `on=primary` or `on=other` puts all callers on that holder. `baselines=0` measures only Shoal.
 * `postgres=1` adds a cluster that uses PostgreSQL. */
export const defaults = { rounds: 7, seconds: 5, callers: 32, keys: 10_000, on: "all", baselines: 1, postgres: 0 }

const startOn = async ({ pid, url }: { pid: number; url: string }, keys: number): Promise<Meter.Contestant> => {
  const nodes = [3, 4, 5]
  await Database.move(await Store.start(nodes), url)
  const clocks = Meter.clocksOf(nodes)
  return { name: "Shoal on PostgreSQL", nodes, keys, clocks: () => ({ ...clocks(), servers: Meter.treeMicros([pid]) }) }
}

export const run = async (options: typeof defaults): Promise<void> => {
  const { baselines, keys, on } = options
  const holders = [0, 1, 2]
  const primary = await Store.start(holders)
  const nodes = on === "all" ? holders : [on === "primary" ? primary : (primary + 1) % holders.length]
  const shoal = { name: "Shoal", nodes, keys, clocks: Meter.clocksOf(holders) }
  using valkey = baselines === 1 ? await Baselines.valkey(10, keys) : undefined
  using miniflare = baselines === 1 ? await Baselines.miniflare(11, keys) : undefined
  await using database = options.postgres === 1 ? await Database.start() : undefined
  const all = [shoal, database && await startOn(database, keys), valkey, miniflare].filter((each) => each !== undefined)
  for (const each of all) await Store.sweep(each.nodes[0] ?? 0, "fill", keys)

  for (const [task, share] of Object.entries({ write: 0.5, read: 0.25 })) {
    const costOf = await Meter.compare(all, task, options)
    if (valkey === undefined || miniflare === undefined) continue
    const ratio = (other: Meter.Contestant, part?: string): number => costOf(shoal) / costOf(other, part)
    console.log(
      `${task}: ${ratio(valkey).toFixed(2)} times Valkey with its callers,`,
      `${ratio(valkey, "servers").toFixed(2)} times without, ${ratio(miniflare).toFixed(3)} times Miniflare`
    )
    if (task === "write") Goal.report("a write costs at most 5 times Valkey's, with its callers", ratio(valkey) <= 5)
    Goal.report(`a ${task} costs at most ${share} times Miniflare's`, ratio(miniflare) <= share)
  }
  for (const node of holders) await Store.sweep(node, "verify", keys)
}
