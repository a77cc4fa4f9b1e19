/** The deploy flags for long-lived connections and in-memory sessions. */
import { text, toggle } from "../Cli.ts"

export const flags = {
  maxConnections: text({
    flag: "max-connections",
    metavar: "N",
    description: "Maximum open WebSockets and long streams per node",
    default: "10000"
  }),
  connectionIdle: text({
    flag: "connection-idle",
    metavar: "DURATION",
    description: "Close a WebSocket or long stream after this long without traffic",
    default: "10m"
  }),
  connectionDrain: text({
    flag: "connection-drain",
    metavar: "DURATION",
    description: "Grace period for open connections during a deploy or node shutdown",
    default: "30s"
  }),
  longStreams: toggle("long-streams", "Exempt streaming responses from --timeout and --concurrency"),
  affinity: text({
    flag: "affinity",
    metavar: "KIND",
    description: "Keep each session on one instance: cookie or header:NAME"
  }),
  singleInstance: toggle("single-instance", "Run only one instance in the whole cluster")
}
