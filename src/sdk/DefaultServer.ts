/** The server that `Functions.client` uses if it is given none. `Node.layer` sets it to the node's own address. */
import * as Context from "effect/Context"

export const DefaultServer: Context.Reference<string> = Context.Reference<string>("shoal/functions/DefaultServer", {
  defaultValue: () => "http://127.0.0.1:8080"
})
