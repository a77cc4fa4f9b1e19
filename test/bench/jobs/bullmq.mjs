/** The BullMQ control. A `worker` runs jobs, and also enqueues as many as each line on stdin asks for. A `server`
 * enqueues one job for each POST request. */
import { Queue, Worker } from "bullmq"
import * as Http from "node:http"
import { text } from "node:stream/consumers"
import { createInterface } from "node:readline"

const [role, path, body, count] = process.argv.slice(2)
const [connection, concurrency] = [{ path }, Number(count)]
const queue = new Queue("work", { connection })

if (role === "server") {
  const server = Http.createServer(async (request, response) => {
    if (request.method === "GET") return void response.end(String(await queue.getCompletedCount()))
    const { id } = await queue.add("job", await text(request))
    response.writeHead(202).end(id)
  }).listen(0, "127.0.0.1", () => console.log(`http://127.0.0.1:${server.address().port}/`))
} else {
  let pending = 0
  const worker = new Worker("work", async () => {}, { connection, concurrency })
  worker.on("completed", () => --pending === 0 && console.log("done"))
  await worker.waitUntilReady()
  console.log("ready")
  for await (const line of createInterface({ input: process.stdin })) {
    let left = pending = Number(line)
    const produce = async () => {
      while (left-- > 0) await queue.add("job", body)
    }
    await Promise.all(Array.from({ length: concurrency }, produce))
  }
}
