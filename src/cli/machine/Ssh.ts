/** Reaches machines with the system's `ssh`, so that the user's own configuration and host key checks apply.
 *
 * All commands for a machine share one connection, so the user authenticates once. Every remote process ends when its
 * stdin closes, and so cannot outlive the CLI. */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process"
import * as Fs from "node:fs"
import { platform, tmpdir } from "node:os"
import * as Path from "node:path"
import { CommandError } from "../Failure.ts"
import * as SshText from "./SshText.ts"

export interface Link {
  readonly destination: string
  readonly isRoot: boolean
  readonly isOpen: () => boolean
  /** Whether the server has refused to forward a connection. Only the shared connection's process is told why. */
  readonly forbidsForwarding: () => boolean
  /** The options that select the shared connection. */
  readonly shared: ReadonlyArray<string>
}

type Child = ChildProcessWithoutNullStreams

const options = ["ConnectTimeout=10", "ServerAliveInterval=5", "RemoteCommand=none", "ClearAllForwardings=yes"]
const maxOutputBytes = 64 * 1024 * 1024

const start = (destination: string, flags: ReadonlyArray<string>, ...command: ReadonlyArray<string>): Child => {
  const child = spawn("ssh", [
    "-T",
    ...flags,
    ...options.flatMap((each) => ["-o", each]),
    "--",
    destination,
    ...command
  ])
  child.stdin.on("error", () => {}) // The exit code reports a broken pipe.
  return child
}

const scoped = (make: () => Child): Effect.Effect<Child, never, Scope.Scope> =>
  Effect.acquireRelease(Effect.sync(make), (child) => Effect.sync(() => child.kill()))

/** Collects the output until the process exits, or until `until` matches. */
const output = (child: Child, destination: string, until?: RegExp): Effect.Effect<Buffer, CommandError> =>
  Effect.callback((resume) => {
    const chunks: Array<Buffer> = []
    let size = 0
    let stderr = ""
    child.stderr.on("data", (chunk) => stderr = `${stderr}${chunk}`.slice(-8192))
    child.stdout.on("data", (chunk: Buffer) => {
      if ((size += chunk.length) > maxOutputBytes) return void child.kill()
      chunks.push(chunk)
      if (until?.test(chunks.join("")) === true) resume(Effect.succeed(Buffer.concat(chunks)))
    })
    child.on("error", ({ message }) => {
      const remedy = "Install the OpenSSH client."
      resume(Effect.fail(new CommandError({ reason: "no-ssh", message: `cannot run ssh: ${message}`, remedy })))
    })
    child.on("close", (code) =>
      resume(
        code === 0 && until === undefined
          ? Effect.succeed(Buffer.concat(chunks))
          : Effect.fail(SshText.explain(destination, code, stderr))
      ))
  })

const afterMarker = (bytes: Buffer): Buffer => bytes.subarray(bytes.indexOf(SshText.marker) + SshText.marker.length)
const firstLine = new RegExp(`${SshText.marker}.*\n`)

/** A private directory for the control socket, whose path is limited to about 100 bytes. */
const socketFolder = Effect.acquireRelease(
  Effect.try({
    try: () => Fs.mkdtempSync(Path.join(/^[\w./-]{1,60}$/.test(tmpdir()) ? tmpdir() : "/tmp", "shoal-")),
    catch: (cause) => new CommandError({ message: `cannot create a temporary directory: ${String(cause)}` })
  }),
  (folder) => Effect.sync(() => Fs.rmSync(folder, { recursive: true, force: true }))
)

/** Connects for as long as the scope is open. OpenSSH for Windows cannot share a connection. */
export const connect = Effect.fnUntraced(function*(destination: string) {
  const socket = platform() === "win32" ? [] : ["-S", Path.join(yield* socketFolder, "ssh")]
  const master = socket.length === 0 ? [] : [...socket, "-o", "ControlMaster=yes", "-o", "ControlPersist=no"]
  const child = yield* scoped(() => start(destination, [...master, "-o", "LogLevel=INFO"], SshText.holdCommand))
  let isForbidden = false
  child.stderr.on("data", (chunk) => isForbidden ||= String(chunk).includes(SshText.prohibited))
  const isRoot = String(afterMarker(yield* output(child, destination, firstLine))).trim() === "0"
  const isOpen = () => child.exitCode === null && child.signalCode === null
  const shared = [...socket, "-o", "ControlMaster=no"]
  return { destination, isRoot, isOpen, forbidsForwarding: () => isForbidden, shared } satisfies Link
})

const startScript = ({ destination, isRoot, shared }: Link, script: string) =>
  Effect.tap(
    scoped(() => start(destination, shared, SshText.scriptCommand(isRoot))),
    ({ stdin }) => Effect.sync(() => stdin.write(SshText.frame(script)))
  )

/** Runs a script as root with `input` on its stdin, and returns its output. */
export const run = (link: Link, script: string, input?: Uint8Array): Effect.Effect<Buffer, CommandError> =>
  Effect.scoped(Effect.flatMap(startScript(link, script), (child) => {
    child.stdin.end(input)
    return Effect.map(output(child, link.destination), afterMarker)
  }))

/** Runs a script as root until the scope closes. The script must print a line once it is ready, and exit when stdin
 * closes. It receives a line every ten seconds, so that it can tell when this computer has gone away. */
export const hold = Effect.fnUntraced(function*(link: Link, script: string) {
  const child = yield* startScript(link, script)
  yield* output(child, link.destination, firstLine)
  const ended = yield* Effect.forkScoped(output(child, link.destination), { startImmediately: true })
  yield* Effect.addFinalizer(() =>
    Effect.andThen(Effect.sync(() => child.stdin.end()), Effect.timeoutOption(Fiber.await(ended), "10 seconds"))
  )
  yield* Effect.forkScoped(Effect.forever(Effect.delay(Effect.sync(() => child.stdin.write("\n")), "10 seconds")))
})

/** Starts a process whose stdin and stdout are a TCP connection from the machine to `address`. */
export const forward = ({ destination, shared }: Link, address: string): Child =>
  start(destination, [...shared, "-W", address])

/** Asks the node at `address` whether it is ready. Fails if it does not respond. */
export const isReady = (link: Link, address: string): Effect.Effect<boolean, CommandError> =>
  Effect.scoped(Effect.flatMap(scoped(() => forward(link, address)), (child) => {
    child.stdin.write("GET /readyz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
    return Effect.map(output(child, link.destination, /\r\n/), (head) => /^HTTP\S+ 200/.test(String(head)))
  })).pipe(
    Effect.timeoutOrElse({
      duration: "10 seconds",
      orElse: () => Effect.fail(SshText.explain(link.destination, 255, ""))
    }),
    Effect.tapError(() => Effect.sleep("20 millis")), // The shared connection's message arrives on another pipe.
    Effect.mapError((error) =>
      link.forbidsForwarding() ?
        SshText.explain(link.destination, 255, `TCP forwarding is ${SshText.prohibited}`) :
        error.reason !== "unreachable" || !link.isOpen() ?
        error :
        new CommandError({
          reason: "unreachable",
          retryable: true,
          message: `the node on ${link.destination} does not respond at ${address}`,
          remedy: `Run \`shoal machine add ${link.destination}\` to start it, or see \`journalctl -u shoal\` there.`
        })
    )
  )
