/** The entry point of the process that reads a volume for a snapshot: `ScanMain ROOT [SCRATCH]`.
 *
 * An app controls the files, so with isolation this process runs in a sandbox that holds only the volume. Each item goes
 * to stdout after a 32-bit length, which is negative for a header. With `SCRATCH`, the volume may be in use. */
import * as Fs from "node:fs"
import process from "node:process"
import { pipeline } from "node:stream/promises"
import * as Priority from "./host/Priority.ts"
import * as Scan from "./Scan.ts"

const [root = "", scratch] = process.argv.slice(2)

async function* frames(): AsyncGenerator<Uint8Array> {
  for await (const item of Scan.walk(root, Fs.readdirSync(root), scratch)) {
    const bytes = item instanceof Uint8Array ? item : Buffer.from(JSON.stringify(item))
    const length = Buffer.alloc(4)
    length.writeInt32BE(bytes === item ? bytes.length : -bytes.length)
    yield Buffer.concat([length, bytes])
  }
}

// If the app is stopped, its calls are waiting for this process.
if (scratch !== undefined) Priority.lower(10, process.pid)
await pipeline(frames, process.stdout).catch((error: Error) => {
  process.stderr.write(error.message)
  process.exitCode = 1
})
