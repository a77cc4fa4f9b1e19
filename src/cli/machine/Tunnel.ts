/** Serves a cluster's HTTP API on a local port, by forwarding each connection over SSH to a machine whose node is
 * ready. If no node is ready, it uses one that responds, so that `shoal doctor` still works. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as FiberSet from "effect/FiberSet"
import * as Result from "effect/Result"
import * as Scope from "effect/Scope"
import * as Net from "node:net"
import type { Machine } from "../client/Contexts.ts"
import { CommandError } from "../Failure.ts"
import * as Table from "../output/Table.ts"
import { Session } from "../Session.ts"
import * as Ssh from "./Ssh.ts"

export interface Route {
  readonly machine: Machine
  readonly link: Ssh.Link
}

export type Connect = (destination: string) => Effect.Effect<Ssh.Link, CommandError>

/** Returns a function that reuses open connections. They close with the scope. */
export const pool: Effect.Effect<Connect, never, Scope.Scope> = Effect.map(Effect.scope, (scope) => {
  const links = new Map<string, { readonly link: Ssh.Link | undefined; readonly own: Scope.Closeable }>()
  return Effect.fnUntraced(function*(destination) {
    const known = links.get(destination)
    if (known?.link?.isOpen() === true) return known.link
    if (known !== undefined) yield* Scope.close(known.own, Exit.void)
    const own = yield* Scope.fork(scope)
    links.set(destination, { link: undefined, own })
    const link = yield* Scope.provide(Ssh.connect(destination), own)
    links.set(destination, { link, own })
    return link
  })
})

const choose = Effect.fnUntraced(function*(machines: ReadonlyArray<Machine>, connect: Connect) {
  const failures: Array<CommandError> = []
  let chosen: Route | undefined
  for (const machine of machines) {
    const tried = yield* Effect.result(Effect.flatMap(
      connect(machine.destination),
      (link) => Effect.map(Ssh.isReady(link, machine.http), (isReady) => ({ machine, link, isReady }))
    ))
    if (Result.isFailure(tried)) failures.push(tried.failure)
    else if (tried.success.isReady || chosen === undefined) chosen = tried.success
    if (Result.isSuccess(tried) && tried.success.isReady) break
  }
  const last = chosen === undefined ? failures.pop() : undefined
  const { printError } = yield* Session
  for (const { message } of failures) yield* printError(`shoal: warning: ${Table.clean(message)}\n`)
  return chosen ?? (yield* last ?? new CommandError({ message: "the saved login has no machines" }))
})

const relay = (socket: Net.Socket, { link, machine }: Route): Effect.Effect<void> =>
  Effect.callback((resume) => {
    if (socket.destroyed) return resume(Effect.void)
    const child = Ssh.forward(link, machine.http)
    child.stderr.resume() // The client reports a connection that ends early.
    child.on("error", () => socket.destroy())
    socket.pipe(child.stdin)
    child.stdout.pipe(socket)
    socket.on("close", () => {
      child.kill()
      resume(Effect.void)
    })
    return Effect.sync(() => socket.destroy())
  })

/** How long a machine is used for new connections before its node is checked again. */
const trustedFor = "400 millis"

/** Opens a tunnel that tries the machines in order, and stays with one for as long as its node is ready. */
export const open = Effect.fnUntraced(function*(machines: ReadonlyArray<Machine>, connect: Connect) {
  let route: Route | undefined
  const inOrder = () => machines.toSorted((a, b) => Number(b === route?.machine) - Number(a === route?.machine))
  const check = yield* Effect.cachedWithTTL(
    Effect.map(Effect.suspend(() => choose(inOrder(), connect)), (chosen) => route = chosen),
    trustedFor
  )
  const first = yield* check
  const fork = yield* FiberSet.makeRuntime<Session>()
  const { printError } = yield* Session
  const server = Net.createServer({ noDelay: true }, (socket) => {
    socket.on("error", () => socket.destroy())
    fork(
      Effect.flatMap(check, (chosen) => relay(socket, chosen)).pipe(
        Effect.catch(({ message }) => printError(`shoal: warning: ${Table.clean(message)}\n`)),
        Effect.ensuring(Effect.sync(() => socket.destroy()))
      )
    )
  })
  server.maxConnections = 64
  yield* Effect.acquireRelease(
    Effect.callback<void, CommandError>((resume) => {
      server.on("error", ({ message }) => resume(Effect.fail(new CommandError({ message }))))
      server.listen(0, "127.0.0.1", () => resume(Effect.void))
    }),
    () => Effect.sync(() => server.close())
  )
  return { url: new URL(`http://127.0.0.1:${(server.address() as Net.AddressInfo).port}`), route: () => route ?? first }
})
