/** Keeps a login's machines in step with the list that the cluster stores. */
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Schema from "effect/Schema"
import { Machine } from "../../platform/api/MachineSchemas.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as Contexts from "../client/Contexts.ts"
import { Credentials } from "../client/Credentials.ts"
import type { CommandError } from "../Failure.ts"
import { isDestination } from "./SshText.ts"

type Machines = ReadonlyArray<Contexts.Machine>

export const read = (url: URL): Effect.Effect<ReadonlyArray<Machine>, CommandError> =>
  AdminClient.call(url, "GET /system/machines", { reads: Schema.Array(Machine), timeout: "5 seconds" })

export const write = (url: URL, payload: Machine): Effect.Effect<void, CommandError> =>
  AdminClient.perform(url, "PUT /system/machines", { payload })

/** A login keeps its own destination, which may be a personal alias or user, until the machine's address changes. */
export const merge = (saved: Machines, listed: ReadonlyArray<Machine>): Machines => {
  const all = new Map(saved.map((each) => [each.name, each]))
  for (const { address, destination, http, name, removed } of listed) {
    const own = all.get(name)
    if (removed === true) all.delete(name)
    else if (own !== undefined && (own.address ?? address) === address) all.set(name, { ...own, http, address })
    else if (isDestination(destination)) all.set(name, { name, destination, http, address })
  }
  return all.size === 0 ? saved : [...all.values()]
}

/** Updates a login through the machine `used`, and returns its machines. That machine moves to the front, so that the
 * next command does not wait for one that is down.
 *
 * Never fails: the command's own requests report a node's errors, and the file may be read-only. */
export const learn = Effect.fnUntraced(function*(context: Contexts.Context, url: URL, used: string) {
  const listed = yield* read(url).pipe(
    Effect.provideService(Credentials, { token: context.token, beforeSend: () => Effect.void }),
    Effect.orElseSucceed(() => [])
  )
  const update = (saved: Machines) =>
    // Without `machines`, the login has only a placeholder.
    merge(context.machines === undefined && listed.length > 0 ? [] : saved, listed)
      .toSorted((a, b) => Number(b.name === used) - Number(a.name === used))
  const saved = Contexts.machinesOf(context)
  if (!Equal.equals(update(saved), saved)) yield* Effect.ignore(Contexts.saveMachines(context, update))
  return update(saved)
})
