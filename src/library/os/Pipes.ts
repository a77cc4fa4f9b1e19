/** Gives a child process real pipes for its output.
 *
 * What Node.js calls a pipe is a socket pair, which Linux cannot open as /dev/stdout or /dev/stderr. Node.js has no
 * binding for `pipe(2)`, so this module uses FIFOs and deletes their names at once. */
import { type ChildProcess, execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Net from "node:net"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { isMainThread } from "node:worker_threads"

/** One run of `mkfifo` serves several processes. */
const batchSize = 8

type Pipe = readonly [reader: number, writer: number]

const unused: Array<Pipe> = []

const refill = (): void => {
  const directory = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-pipes-"))
  try {
    const paths = Array.from({ length: batchSize }, (_, index) => Path.join(directory, String(index)))
    execFileSync("mkfifo", paths, { env: { PATH: `/usr/bin:/bin:${process.env["PATH"]}` }, stdio: "ignore" })
    const { O_NONBLOCK, O_RDONLY, O_WRONLY } = Fs.constants
    for (const path of paths) unused.push([Fs.openSync(path, O_RDONLY | O_NONBLOCK), Fs.openSync(path, O_WRONLY)])
  } finally {
    Fs.rmSync(directory, { recursive: true, force: true })
  }
}

/** Calls `spawn` with the `stdio` entries for standard output and standard error. The child's `close` event does not
 * wait for these streams; use `whenClosed`. */
export const attach = (spawn: (stdout: number | "pipe", stderr: number | "pipe") => ChildProcess): ChildProcess => {
  try {
    // A worker thread would close the descriptors again when it exits.
    if (unused.length < 2 && isMainThread && process.platform === "linux") refill()
  } catch {
    // Without `mkfifo` or a temporary directory, sockets still serve every program that uses its descriptors.
  }
  const [out, err] = unused.length < 2 ? [] : unused.splice(0, 2)
  if (out === undefined || err === undefined) return spawn("pipe", "pipe")
  const [stdout, stderr] = [out, err].map(([fd]) => new Net.Socket({ fd, readable: true, writable: false }))
  try {
    return Object.assign(spawn(out[1], err[1]), { stdout, stderr })
  } finally {
    for (const [, writer] of [out, err]) Fs.closeSync(writer)
  }
}

/** Resolves once the child has exited and its output has been read. Call it before either can happen. */
export const whenClosed = (child: ChildProcess): Promise<unknown> =>
  Promise.all(
    [child, child.stdout, child.stderr].filter((each) => each !== null && each !== undefined)
      .map((each) => new Promise((done) => each.once("close", done)))
  )
