/** Chooses where the sweeps start. Only scheduled runs explore new seeds, so that a release's run is repeatable. */

/** More than any sweep uses. */
const seedsPerRun = 10_000

export const first = (env: Readonly<Record<string, string | undefined>>): number => {
  const given = env["SHOAL_FIRST_SEED"]
  if (given !== undefined) {
    if (!/^[1-9]\d*$/.test(given)) throw new Error(`SHOAL_FIRST_SEED must be a positive integer, but is "${given}"`)
    return Number(given)
  }

  const isScheduled = env["GITHUB_EVENT_NAME"] === "schedule"
  return isScheduled ? 1 + seedsPerRun * Number(env["GITHUB_RUN_NUMBER"] ?? 1) : 1
}
