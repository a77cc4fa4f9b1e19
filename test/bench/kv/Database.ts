/** Moves the store to a PostgreSQL server that syncs its writes, and back. */
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import type { Engine } from "../../../src/platform/api/KvSchemas.ts"
import { LocalPostgres } from "../../platform/jobs/store/LocalPostgres.ts"
import * as Fleet from "../fleet/Fleet.ts"
import * as Store from "./Store.ts"

/** Call it before starting the nodes, so that they find the driver. */
export const start = async () => {
  const postgres = new LocalPostgres()
  await postgres.start({ fsync: true })
  process.env["NODE_PATH"] = postgres.env["NODE_PATH"]
  return { url: postgres.url, pid: postgres.pid, [Symbol.asyncDispose]: () => postgres.remove() }
}

export const move = async (node: number, to: string): Promise<void> => {
  const { body, status } = await Fleet.admin(node, "/system/kv/move", JSON.stringify({ to }))
  if (status !== 200) throw new Error(`the move was refused: ${body}`)
  while (true) {
    await sleep(500)
    const { failure, move } = await Store.inspect<Engine>(node, "/system/kv/engine")
    if (failure !== null) throw new Error(`the move failed: ${failure}`)
    if (move === null) return
  }
}
