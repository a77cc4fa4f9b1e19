/** An HTTP API and three databases on the loopback interface, which record everything that they receive. */
import { onTestFinished } from "@effect/vitest"
import { once } from "node:events"
import * as Http from "node:http"
import * as Net from "node:net"
import { buffer } from "node:stream/consumers"
import { gunzipSync } from "node:zlib"

export interface Received {
  /** The part that is the same in every run. */
  readonly summary: string
  text: string
}

const listen = async (server: Net.Server): Promise<string> => {
  await once(server.listen(0, "127.0.0.1"), "listening")
  onTestFinished(() => void server.close())
  return String((server.address() as Net.AddressInfo).port)
}

const mysqlPacket = (sequence: number, body: string): Buffer =>
  Buffer.concat([Buffer.of(body.length, 0, 0, sequence), Buffer.from(body, "latin1")])

const mysqlGreeting = mysqlPacket(
  0,
  `\n8.0\0\x01\0\0\0saltsalt\0\xff\xf7!\0\0\x08\0\x15${"\0".repeat(10)}saltsaltsalt\0mysql_native_password\0`
)
const postgresRefusal = "E\0\0\0\x1bSFATAL\0C28000\0Mdenied\0\0"

/** Redis accepts every command. PostgreSQL and MySQL refuse the login, which carries the user's name. */
export const start = async () => {
  const received: Array<Received> = []
  const api = Http.createServer(async (request, response) => {
    const { headers, method, url } = request
    const bytes = await buffer(request)
    const body = headers["content-encoding"] === "gzip" ? gunzipSync(bytes) : bytes
    received.push({
      summary: `${method} ${url} ${Object.keys(headers).join()}`,
      text: `${url}${JSON.stringify(headers)}${body.toString()}`
    })
    response.setHeader("content-type", "application/json").end(
      JSON.stringify({ result: { user: headers.authorization } })
    )
  })
  const serve = (socket: Net.Socket, respond: (text: string) => string | Buffer): void => {
    const connection = { summary: "connection", text: "" }
    received.push(connection)
    socket.on("error", () => socket.destroy()).on("data", (data) => {
      connection.text += data.toString()
      socket.write(respond(data.toString()))
    })
  }
  const database = Net.createServer((socket) =>
    serve(socket, (text) => text.match(/^\*\d+\r/gm)?.map(() => "+OK\r\n").join("") ?? postgresRefusal)
  )
  const mysql = Net.createServer((socket) => {
    socket.write(mysqlGreeting)
    serve(socket, () => mysqlPacket(2, "\xff\x15\x04#28000denied"))
  })
  return {
    received,
    env: { API: `http://127.0.0.1:${await listen(api)}`, DB: await listen(database), MYSQL: await listen(mysql) }
  }
}
