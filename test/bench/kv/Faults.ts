/** Measures the pause of writes when a holder crashes or freezes. The callers run on the other two nodes, and continue
 * until the holder has returned and caught up. */
import type { Status } from "../../system/e2e/LocalCluster.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Fleet from "../fleet/Fleet.ts"
import * as ProcessTree from "../functions/ProcessTree.ts"
import * as Goal from "../Goal.ts"
import { median } from "../Row.ts"
import { type Caller, Counter } from "./Counter.ts"
import * as Store from "./Store.ts"

/** The role `both` is a primary that is also the master. */
export const defaults = { rounds: 3, callers: 8, signals: "SIGKILL,SIGSTOP", roles: "primary,master,both,other" }

const nodes = [0, 1, 2]

const awaitMaster = (): Promise<number> =>
  waitUntil("the nodes agree on a master", async () => {
    const all = await Fleet.inTurn(nodes, (node) => Store.inspect<Status>(node, "/system/status"))
    const master = all.findIndex(({ role }) => role === "master")
    return all.every(({ members, reign }) => members.alive === nodes.length && reign?.master === `n${master}`) && master
  })

const strike = async (signal: string, role: string, callers: number): Promise<number> => {
  const primary = await Store.awaitHolders(nodes)
  const master = role === "both" ? primary : (primary + 1) % nodes.length
  await waitUntil(`n${master} is the master`, async () => {
    await Fleet.admin(master, "/system/handover", JSON.stringify({ to: `n${master}` }))
    return await awaitMaster() === master
  })
  if (await Store.awaitHolders(nodes) !== primary) return strike(signal, role, callers)
  const victim = { master, other: (master + 1) % nodes.length }[role] ?? primary
  const survivor = (index: number): number => (victim + 1 + index % 2) % nodes.length
  const toCaller = (index: number): Caller => async (task) => {
    const reply = await Store.send(survivor(index), task)
    // A busy node forwards a few calls to its peers.
    return reply.status === 502 && JSON.parse(reply.body).reason === "peer-lost" ? "interrupted" : reply
  }
  const counter = new Counter(Array.from(Array(callers).keys(), toCaller))
  await counter.advance()
  const pids = Fleet.pidsOf(victim).flatMap(ProcessTree.pids)
  Store.signal(pids, signal)
  await counter.advance()
  if (signal === "SIGSTOP") Store.signal(pids, "SIGCONT")
  else await Store.join(victim, survivor(0))
  await awaitMaster()
  await Store.awaitHolders(nodes)
  await Store.awaitInstances(nodes)
  return counter.finish(`  n${victim} (the primary was n${primary}, the master n${master})`, nodes)
}

export const run = async ({ callers, roles, rounds, signals }: typeof defaults): Promise<void> => {
  await Store.start(nodes)
  for (const signal of signals.split(",")) {
    const medians = await Fleet.inTurn(roles.split(","), async (role) => {
      console.log(`${signal}, ${role}`)
      const pauses = await Fleet.inTurn(Array(rounds).keys(), () => strike(signal, role, callers))
      console.log(`  median pause ${median(pauses).toFixed(0)} ms`)
      return median(pauses)
    })
    const seconds = signal === "SIGKILL" ? 2 : 12
    Goal.report(`each median pause after ${signal} is at most ${seconds} s`, Math.max(...medians) <= 1000 * seconds)
  }
}
