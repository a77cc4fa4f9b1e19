/** The deploy flags for long-lived connections and in-memory sessions. */
import { text, toggle } from "../Cli.ts"

export const flags = {
  maxConnections: text({
    flag: "max-connections",
    metavar: "N",
    description: "Maximum open WebSockets and long-lived streams per node",
    default: "10000"
  }),
  connectionIdle: text({
    flag: "connection-idle",
    metavar: "DURATION",
    description: "Idle timeout for WebSockets and long-lived streams",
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
    description: "Pin each session to one instance: cookie or header:NAME"
  }),
  singleInstance: toggle("single-instance", "Run a single instance across the cluster")
}
