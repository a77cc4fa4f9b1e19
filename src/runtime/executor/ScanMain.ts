/** The entry point of the process that reads a volume: `ScanMain ROOT SCRATCH`.
 *
 * An app controls the files, so with isolation this process runs in a sandbox that holds only the volume, read-only. It
 * reads one `Input` from each line of stdin. Each `Output` goes to stdout after a 32-bit length, which is negative for
 * JSON. */
import process from "node:process"
import { createInterface } from "node:readline"
import type * as Volume from "../../contract/protocol/Volume.ts"
import * as SystemError from "../../os/SystemError.ts"
import type { Input, Output } from "./scan/ScanMessages.ts"
import { Scanner } from "./scan/Scanner.ts"

const [root = "", scratch = ""] = process.argv.slice(2)
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]()
const buffer = Buffer.allocUnsafe(1024 * 1024)
let used = 0

/** Waits while the node is busy, so that memory use does not depend on its speed. */
const flush = (): Promise<void> =>
  new Promise((resolve) => process.stdout.write(buffer.subarray(0, used), () => resolve(void (used = 0))))

const send = async (output: Output): Promise<void> => {
  const bytes = output instanceof Uint8Array ? output : Buffer.from(JSON.stringify(output))
  if (used + 4 + bytes.length > buffer.length) await flush()
  buffer.writeInt32BE(bytes === output ? bytes.length : -bytes.length, used)
  buffer.set(bytes, used + 4)
  used += 4 + bytes.length
}

const reply = (output: Output): Promise<void> => send(output).then(flush)

const receive = async (): Promise<Input> => {
  const { done, value } = await lines.next()
  return done === true ? process.exit(0) : JSON.parse(value)
}

const pause = async () => {
  await reply({ _tag: "Pause" })
  const input = await receive()
  return input._tag === "Paused" ? input : { leftMs: 0, mapped: [] }
}

const known: Array<Volume.Known> = []
const scanner = new Scanner({ root, scratch, known }, send)
try {
  for (;;) {
    const input = await receive()
    if (input._tag === "Known") {
      for (const each of input.known) known.push(each)
    }
    if (input._tag === "Skip") scanner.skipped = input.path
    if (input._tag === "Measure") await reply({ _tag: "Measured", ...scanner.measure() })
    if (input._tag !== "Pass") continue
    await reply({ _tag: "Done", ...await scanner.run(input, { pause, resume: () => reply({ _tag: "Resume" }) }) })
  }
} catch (cause) {
  const isFull = /^(?:ENOSPC|EDQUOT)$/.test(SystemError.codeOf(cause) ?? "")
  await reply({
    _tag: "Failed",
    message: (cause instanceof Error ? cause.message : String(cause)).slice(0, 500),
    isFull
  })
  process.exit(1)
}
