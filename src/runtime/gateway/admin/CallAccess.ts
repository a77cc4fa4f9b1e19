/** Decides who may enqueue or cancel a job, call a version by its ID, or send a workflow's events. Anyone who reaches a
 * listener may call a function by its name, an alias or a domain.
 *
 * | Caller                                    | Jobs and versions | Workflow events |
 * |-------------------------------------------|-------------------|-----------------|
 * | An instance, on the local listener        | Any function's    | Those it binds  |
 * | An access token                           | Those it deploys  | No              |
 * | A cluster, local or dashboard token       | Any function's    | Any function's  | */
import * as Grant from "../../../contract/protocol/Grant.ts"
import * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"
import * as Target from "../../../contract/protocol/Target.ts"
import * as WorkflowJob from "../../../contract/protocol/WorkflowJob.ts"
import type * as Exchange from "../http/Exchange.ts"
import type { Match } from "../ingress/RouteTable.ts"
import type { AdminAccess } from "./AdminAccess.ts"

type Client = Exchange.Exchange<Exchange.ResponseSink>

export interface Options {
  readonly access: AdminAccess
  /** Whether the running instance with this key-value token is of the function, or binds its workflows. */
  readonly hasWorkflowsOf: (token: string, name: string) => boolean
  /** Whether the cluster is in an upgrade from 0.11.0 that is not final. */
  readonly isMixed: () => boolean
}

const isRestricted = ({ isAsync, ref }: Match): boolean => isAsync === true || Target.isVersion(ref)

const foreignEvent = "only a function that runs or binds a workflow, and the admin API, can send its events"

export class CallAccess {
  readonly #options: Options

  constructor(options: Options) {
    this.#options = options
  }

  /** Returns whether the call may go ahead. Otherwise, it has been answered. */
  admit(exchange: Client, target: Match): boolean {
    if (!isRestricted(target)) return true

    const { access, hasWorkflowsOf, isMixed } = this.#options
    const { connection, request } = exchange
    // The instances of 0.11.0 call the HTTP listener, which this node shares with theirs while that one drains.
    if (connection?.mayBePredecessor === true && isMixed()) return true

    const isEvent = target.isAsync === true && WorkflowJob.isReserved(target.url)
    const refuse = (message: string): false => {
      exchange.error("forbidden", { message })
      return false
    }
    if (connection?.isLocal === true) {
      return !isEvent || hasWorkflowsOf(String(request.headers[Target.tokenHeader]), target.name) ||
        refuse(foreignEvent)
    }

    const action = target.isAsync ? "enqueueing or cancelling a job" : "calling a version by its ID"
    const allowed = access.check(exchange, action)
    if (allowed === undefined) return false
    if (isEvent && allowed.grant !== undefined) return refuse(foreignEvent)
    return Grant.mayCall(allowed.grant, target.name) ||
      refuse(`${action} requires a token with permission to deploy ${target.name}`)
  }

  /** Keeps the token that admitted a call from reaching the function, or being stored in a job. */
  removeToken(exchange: Client, target: Match, headers: HeaderBlock.HeaderBlock): HeaderBlock.HeaderBlock {
    return isRestricted(target) && this.#options.access.isAuthorizationOurs(exchange)
      ? HeaderBlock.remove(headers, "authorization")
      : headers
  }
}
