/** Shares of the calls as people type them: `10%`, or several that grow: `10%,50%`. PURE. */
import * as Result from "effect/Result"

/** `10%`, `10`, `0.5 %`: more than nothing, and at most all. */
const percent = (text: string): number | undefined => {
  const found = /^(\d{1,3}(?:\.\d{1,2})?)\s*%?$/.exec(text.trim())?.[1]
  const share = found === undefined ? 0 : Number(found)
  return share > 0 && share <= 100 ? share : undefined
}

export const parse = (text: string): Result.Result<number, string> => {
  const share = percent(text)
  return share === undefined
    ? Result.fail(`"${text}" is not a valid percentage; use a value such as 10%`)
    : Result.succeed(share)
}

/** In percent, without the last one of 100%, which every release ends with. */
export const parseAll = (text: string): Result.Result<ReadonlyArray<number>, string> =>
  Result.flatMap(Result.all(text.trim().split(/[,;]\s*(?=\d)|\s+(?=\d)/).map(parse)), (all) => {
    const shares = all.filter((share) => share < 100)
    return shares.some((one, i) => i > 0 && one <= (shares[i - 1] ?? 0))
      ? Result.fail(`"${text}" must be in increasing order`)
      : Result.succeed(shares)
  })
