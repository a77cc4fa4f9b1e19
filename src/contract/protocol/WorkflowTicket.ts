/** The key that stands in for a job while an execution runs inline: in the instance that has started it. The engine writes
 * and deletes it, the gateway admits it, and a node replaces it with a job if the run is lost. PURE. */

/** The value of a ticket, as JSON. Its key ends with the token of the run's lock. */
export interface Ticket {
  readonly workflow: string
  readonly id: string
}

/** The metadata of a ticket, which the gateway adds: the process of the run's node. */
export interface Stamp {
  readonly id: string
  readonly bootId: number
}

/** The tickets of one function in one namespace whose runs have ended without deleting them. */
export interface Lost {
  readonly name: string
  readonly namespace: string
  readonly keys: ReadonlyArray<string>
}

/** `name` is the function's. */
export const prefixOf = (name: string): string => `.workflows/${name}/ticket/`
