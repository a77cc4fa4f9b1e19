/** Converts the schedules of AWS and Cloudflare. What cannot be converted is returned unchanged, and fails validation. */

/** Both number the days of the week from 1 for Sunday. The number after a slash is a step. */
export const fromSundayFirst = (cron: string): string =>
  cron.trim().replace(/\S+$/, (days) => days.replace(/(?<![/\d#])[1-7](?!\d)/g, (day) => `${Number(day) - 1}`))

const units = new Map([["minute", 1], ["hour", 60], ["day", 1440]])

const fromRate = (minutes: number): string | undefined => {
  const every = (count: number): string => count === 1 ? "*" : `*/${count}`
  if (minutes < 60) return 60 % minutes === 0 ? `${every(minutes)} * * * *` : undefined
  if (minutes < 1440) return minutes % 60 === 0 && 1440 % minutes === 0 ? `0 ${every(minutes / 60)} * * *` : undefined
  return minutes === 1440 ? "0 0 * * *" : minutes === 7 * 1440 ? "0 0 * * 0" : undefined
}

export const fromAws = (expression: string): string => {
  const [, count, unit = ""] = /^rate\(\s*(\d+)\s+(\w+?)s?\s*\)$/.exec(expression) ?? []
  if (count !== undefined) return fromRate(Number(count) * (units.get(unit) ?? 0)) ?? expression
  const [, fields] = /^cron\(\s*((?:\S+\s+){5})\*\s*\)$/.exec(expression) ?? []
  // `0/15` means every 15 from 0.
  return fields === undefined ? expression : fromSundayFirst(fields.replaceAll("?", "*").replace(/(?<!\S)0\//g, "*/"))
}
