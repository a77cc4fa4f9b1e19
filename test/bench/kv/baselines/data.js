/** A binding whose writes are synced on three copies of Valkey. */
import { Redis } from "ioredis"

export const open = (port) => {
  const connect = (options) => new Redis({ host: "127.0.0.1", port: Number(port), ...options })
  const reader = connect({ enableAutoPipelining: true })
  const writer = connect()

  const queue = []
  let isFlushing = false

  /** Concurrent writes share one `WAITAOF`. Without the `WAIT`, a lone write would wait for a replica's periodic report. */
  const flush = async () => {
    while (queue.length > 0) {
      const batch = queue.splice(0)
      const commands = [...batch.map(({ command }) => command), ["wait", 2, 0], ["call", "WAITAOF", 1, 2, 0]]
      const results = await writer.pipeline(commands).exec()
      batch.forEach(({ reject, resolve }, at) => {
        const error = results[at][0] ?? results.at(-1)[0]
        return error === null ? resolve(results[at][1]) : reject(error)
      })
    }
    isFlushing = false
  }

  const write = (...command) =>
    new Promise((resolve, reject) => {
      queue.push({ command, reject, resolve })
      if (!isFlushing) setImmediate(flush)
      isFlushing = true
    })

  return {
    get: async (key) => JSON.parse(await reader.get(key)),
    put: (key, value) => write("set", key, value),
    increment: (key, by) => write("incrby", key, by)
  }
}
