import { McpServer } from "@modelcontextprotocol/sdk/server/mcp.js"
import { StreamableHTTPServerTransport } from "@modelcontextprotocol/sdk/server/streamableHttp.js"
import { createServer } from "node:http"

const sessions = new Map()

const openSession = async () => {
  let count = 0
  const server = new McpServer({ name: "counter", version: "1.0.0" })
  server.registerTool("count", {}, () => ({ content: [{ type: "text", text: String(++count) }] }))
  const transport = new StreamableHTTPServerTransport({
    sessionIdGenerator: () => crypto.randomUUID(),
    onsessioninitialized: (id) => sessions.set(id, transport)
  })
  await server.connect(transport)
  return transport
}

createServer(async (request, response) => {
  const id = request.headers["mcp-session-id"]
  const transport = id === undefined ? await openSession() : sessions.get(id)
  if (transport === undefined) response.writeHead(404).end()
  else await transport.handleRequest(request, response)
}).listen(3000)
