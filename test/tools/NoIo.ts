/** Fails a test file that starts a process or opens a socket, so that `npm test` stays fast. Used as a vitest setup
 * file. */
import * as DiagnosticsChannel from "node:diagnostics_channel"
import { afterAll } from "vitest"

const channels = ["child_process", "net.client.socket", "tracing:net.server.listen:asyncStart", "udp.socket"]

const used = new Set<string | symbol>()
const record = (_: unknown, channel: string | symbol): void => void used.add(channel)

for (const channel of channels) DiagnosticsChannel.subscribe(channel, record)

afterAll(() => {
  for (const channel of channels) DiagnosticsChannel.unsubscribe(channel, record)
  if (used.size > 0) throw new Error(`this file uses ${[...used].join(", ")}; rename it to *.io.test.ts`)
})
