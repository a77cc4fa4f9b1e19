/** Makes a request to the local listener name the HTTP listener instead.
 *
 * The local address identifies an instance, so it must not appear in the links that a function builds from its request.
 * It also changes at each restart, which a job's origin and its callback URL have to outlive. A copy keeps its own
 * address, because the other one leads to production. */
import type { Exchange, ResponseSink } from "./Exchange.ts"

/** Each is `HOST:PORT`. */
export interface Hosts {
  readonly local: string
  readonly http: string
}

export const apply = ({ connection, request: { headers } }: Exchange<ResponseSink>, hosts: Hosts | undefined): void => {
  if (connection?.isLocal !== true || hosts === undefined) return
  if (headers.host === hosts.local) headers.host = hosts.http

  const callback = headers["x-callback-url"]
  if (typeof callback === "string" && callback.startsWith(`http://${hosts.local}/`)) {
    headers["x-callback-url"] = callback.replace(hosts.local, hosts.http)
  }
}
