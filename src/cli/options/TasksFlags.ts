/** The deploy flags for release commands and background processes. */
import { text, texts, toggle } from "../Cli.ts"

export const flags = {
  release: text({
    flag: "release",
    metavar: "COMMAND",
    description: "Command to run once before the version goes live; if it fails, so does the deploy"
  }),
  releaseTimeout: text({
    flag: "release-timeout",
    metavar: "DURATION",
    description: "Time limit for the release command",
    default: "10m"
  }),
  process: texts({
    flag: "process",
    metavar: "NAME=COMMAND",
    description: "Background process to keep running; repeatable"
  }),
  scale: texts({
    flag: "scale",
    metavar: "NAME=N",
    description: "Number of copies of a background process across the cluster; repeatable",
    default: "1"
  }),
  procfile: toggle("procfile", "Also run the Procfile's release command and background processes"),
  noWeb: toggle("no-web", "Serve no requests; without --process, run the start command as a background process")
}
