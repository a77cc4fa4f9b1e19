/** The deploy flags for starting, checking and stopping instances. */
import { text } from "../Cli.ts"

export const flags = {
  health: text({
    flag: "health",
    metavar: "PATH",
    description: "Send calls only to instances that answer PATH with a 2xx or 3xx status"
  }),
  startupTimeout: text({
    flag: "startup-timeout",
    metavar: "DURATION",
    description: "Time for an instance to start and pass its health check",
    default: "14s, or 10s for a worker"
  }),
  shutdownGrace: text({
    flag: "shutdown-grace",
    metavar: "DURATION",
    description: "Time for an instance to exit after SIGTERM",
    default: "5s, or 2s for a worker"
  })
}
