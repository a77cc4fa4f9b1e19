/** The deploy flags for schedules. */
import { text, texts } from "../Cli.ts"

export const flags = {
  schedule: texts({
    flag: "schedule",
    metavar: "CRON",
    description: "Run the function on a cron schedule, such as \"0 3 * * *\"; repeatable"
  }),
  timezone: text({ flag: "timezone", metavar: "ZONE", description: "IANA time zone for schedules", default: "UTC" }),
  schedulePath: text({
    flag: "schedule-path",
    metavar: "PATH",
    description: "URL path to POST to on each scheduled run",
    default: "/"
  }),
  missed: text({
    flag: "missed",
    metavar: "POLICY",
    description: "Missed runs to catch up on after an outage: one, all or none",
    default: "one"
  }),
  missedWindow: text({
    flag: "missed-window",
    metavar: "DURATION",
    description: "Maximum delay before a missed run is skipped",
    default: "1d"
  }),
  overlap: text({
    flag: "overlap",
    metavar: "POLICY",
    description: "What to do if the previous run has not finished: skip, queue or allow",
    default: "skip"
  })
}
