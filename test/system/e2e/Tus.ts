/** Uploads a file with the reference tus client, over a link that keeps breaking. */
import { once } from "node:events"
import * as Net from "node:net"
import * as Tus from "tus-js-client"

const size = 5 << 20
const breaksAfter = 2_000_000

/** Resolves to `finished` or `gave up`. No attempt can send the whole file, so it finishes only if it resumes. */
export const upload = async (port: number, host: string): Promise<string> => {
  await using link = Net.createServer((near) => {
    const far = Net.connect(port, "127.0.0.1")
    let sent = 0
    near.on("data", (chunk: Buffer) => {
      far.write(chunk)
      if ((sent += chunk.length) >= breaksAfter) near.destroy()
    })
    near.on("error", () => {}).on("close", () => far.end()).unref()
    far.on("error", () => near.destroy()).on("data", (chunk) => near.write(chunk)).on("end", () => near.end())
  })
  await once(link.listen(0, "127.0.0.1"), "listening")
  return await new Promise((done) =>
    new Tus.Upload(Buffer.alloc(size, 1), {
      endpoint: `http://127.0.0.1:${(link.address() as Net.AddressInfo).port}/files`,
      headers: { host, connection: "close" },
      retryDelays: [500, 1000, 1000, 1000],
      onSuccess: () => done("finished"),
      onError: () => done("gave up")
    }).start()
  )
}
