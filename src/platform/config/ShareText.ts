/** Parses canary traffic percentages, such as `10%` or `10%,50%`. PURE. */
import * as Result from "effect/Result"

/** Accepts `10%`, `10` or `0.5 %`. The value must be above 0 and at most 100. */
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

/** Parses an increasing list of percentages. Drops 100%, which is always the implicit last step. */
export const parseAll = (text: string): Result.Result<ReadonlyArray<number>, string> =>
  Result.flatMap(Result.all(text.trim().split(/[,;]\s*(?=\d)|\s+(?=\d)/).map(parse)), (all) => {
    const shares = all.filter((share) => share < 100)
    return shares.some((one, i) => i > 0 && one <= (shares[i - 1] ?? 0))
      ? Result.fail(`the percentages in "${text}" must be in increasing order, such as 10%,50%`)
      : Result.succeed(shares)
  })
