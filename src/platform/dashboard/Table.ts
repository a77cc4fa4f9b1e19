/** The tables of the panels. */
import { type Child, h } from "./Dom.ts"

export const head = (headings: ReadonlyArray<string>): Child =>
  h("thead", {}, h("tr", {}, ...headings.map((text) => h("th", { scope: "col" }, text))))

/** Renders a table, or nothing if there are no rows. The first cell of each row is its heading. */
export const table = (
  headings: ReadonlyArray<string>,
  rows: ReadonlyArray<readonly [key: string, ...cells: ReadonlyArray<ReadonlyArray<Child>>]>
): Child =>
  rows.length > 0 && h(
    "table",
    { key: headings.join() },
    head(headings),
    h(
      "tbody",
      {},
      ...rows.map(([key, ...cells]) =>
        h(
          "tr",
          { key },
          ...cells.map((cell, at) => at === 0 ? h("th", { scope: "row" }, ...cell) : h("td", {}, ...cell))
        )
      )
    )
  )
