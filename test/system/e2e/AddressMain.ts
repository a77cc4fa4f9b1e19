/** A gateway that inherits its listening socket as descriptor 3. Responds with a fixed word and exits when stdin
 * closes. */
import process from "node:process"
import * as Fakes from "../../runtime/gateway/Fakes.ts"
import * as Nodes from "../../runtime/gateway/Nodes.ts"

const [word = ""] = process.argv.slice(2)
const { first } = await Nodes.start({
  functions: [Fakes.manifestOf("hello")],
  handler: (_head, stream) => Fakes.reply(stream, word)
})
const taken = await first.gateway.takeAddress(3)
const again = await first.gateway.takeAddress(3)
process.stdout.write(`${JSON.stringify({ taken, again, served: first.gateway.served(), own: first.port })}\n`)
process.stdin.resume().on("end", () => process.exit(0))
