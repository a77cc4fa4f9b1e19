/** Gives a child process real pipes for its standard streams.
 *
 * A "pipe" in Node.js is a socket pair, which Linux cannot open as /dev/stdin or /dev/stdout. Node.js has no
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

const take = (count: number): ReadonlyArray<Pipe> => {
  try {
    // A worker thread would close the descriptors again when it exits.
    if (unused.length < count && isMainThread && process.platform === "linux") refill()
  } catch {
    // Without `mkfifo` or a temporary directory, sockets still serve every program that uses its descriptors.
  }
  return unused.length < count ? [] : unused.splice(0, count)
}

export interface Input {
  /** The child's `stdio` entry. */
  readonly reader: number
  readonly writer: Net.Socket
  /** Frees the pipe, and returns the number of bytes that were left in it. */
  readonly close: () => number
}

const reopenMs = 100

/** Opens a pipe for a child's standard input, if that is possible. */
export const openInput = (): Input | undefined => {
  const [pipe] = take(1)
  if (pipe === undefined) return undefined
  const [reader, fd] = pipe
  const { O_NONBLOCK, O_RDONLY, O_WRONLY } = Fs.constants
  const reopen = (flags: number): number => Fs.openSync(`/proc/self/fd/${reader}`, flags | O_NONBLOCK)
  const writer = new Net.Socket({ fd, readable: false, writable: true })
  // Opening a FIFO, unlike a pipe, waits for a writer. So one keeps appearing after the input has ended.
  const timer = setInterval(() => {
    try {
      if (writer.destroyed) Fs.closeSync(reopen(O_WRONLY))
    } catch {
      // The process is out of descriptors. The next attempt may succeed.
    }
  }, reopenMs).unref()
  const close = (): number => {
    clearInterval(timer)
    writer.destroy()
    let rest: number | undefined
    try {
      return Fs.readSync(rest = reopen(O_RDONLY), Buffer.alloc(1024 * 1024))
    } catch {
      return 0 // The pipe is empty.
    } finally {
      for (const open of [reader, rest]) if (open !== undefined) Fs.closeSync(open)
    }
  }
  return { reader, writer: writer.once("finish", () => writer.destroy()), close }
}

/** Calls `spawn` with the `stdio` entries for standard output and standard error. The child's `close` event does not
 * wait for these streams; use `whenClosed`. */
export const attach = (spawn: (stdout: number | "pipe", stderr: number | "pipe") => ChildProcess): ChildProcess => {
  const [out, err] = take(2)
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
