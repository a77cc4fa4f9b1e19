/** Keeps a cluster busy with event streams, WebSockets, writes to a SQLite app and jobs, beside a busy loop. */
import { assert } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { Worker } from "node:worker_threads"
import * as LongConnections from "../../../tools/LongConnections.ts"
import { waitUntil } from "../../../tools/Waiting.ts"
import type { Trial } from "./Trial.ts"

const intervalMs = 120

/** Enqueues a job that writes a note. */
const relay = `export default { fetch: async (request, env, context) => {
  await new Promise((done) => setTimeout(done, 50))
  return new Response(await context.enqueue("notes", "", { path: await request.text() }))
} }`

export const deploy = async (trial: Trial, folder: string): Promise<void> => {
  for (const name of ["live", "notes"] as const) await trial.shoal(...LongConnections.write(folder, name))
  Fs.writeFileSync(Path.join(folder, "relay.js"), relay)
  await trial.shoal("deploy", Path.join(folder, "relay.js"))
}

/** Requires that every call during `change` succeeds, and that every note is stored. `fetch` reuses its connections. */
export const during = async (urls: ReadonlyArray<string>, change: () => Promise<void>): Promise<void> => {
  const notes: Array<string> = []
  const post = async (): Promise<ReadonlyArray<string>> => {
    const note = `/${crypto.randomUUID()}`
    const turn = notes.push(note)
    const url = `${urls[turn % urls.length]}/function/${turn % 4 === 0 ? "relay" : `notes${note}`}`
    const response = await fetch(url, { method: "POST", body: note })
    const text = await response.text()
    return response.ok ? [] : [`${url}: ${response.status} ${text}`]
  }
  const calls: Array<Promise<ReadonlyArray<string>>> = []
  const busy = new Worker("for (;;);", { eval: true })
  const disconnect = LongConnections.keepOpen(urls)
  const timer = setInterval(() => calls.push(post().catch((error: Error) => [String(error.cause)])), intervalMs)
  try {
    await change()
  } finally {
    clearInterval(timer)
    disconnect()
    await busy.terminate()
  }
  assert.deepStrictEqual((await Promise.all(calls)).flat(), [])
  const { sockets, streams } = disconnect()
  assert.isAtLeast(Math.min(sockets, streams), 2 * urls.length, "each long connection was opened again")
  await waitUntil("every note to be stored", async () => {
    const stored = new Set(await (await fetch(`${urls[0]}/function/notes`)).json() as Array<string>)
    return notes.every((note) => stored.has(note))
  })
  console.log(`${notes.length} notes were stored; ${streams} streams and ${sockets} WebSockets were opened`)
}
