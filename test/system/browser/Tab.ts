/** Reads and operates a page, in any browser. */
import { setTimeout as sleep } from "node:timers/promises"

/** Polls until the result is truthy. */
export const until = async <A>(what: string, look: () => Promise<A>, patience = 60_000): Promise<NonNullable<A>> => {
  const end = performance.now() + patience
  let last: unknown
  while (performance.now() < end) {
    try {
      const found = await look()
      if (found !== undefined && found !== null && found !== false) return found as NonNullable<A>
      last = found
    } catch (error) {
      last = error
    }
    await sleep(50)
  }
  throw new Error(`in vain: ${what} (${String(last)})`)
}

const controls = "a, button, summary"

export abstract class Tab {
  /** Console output, including script errors and blocked requests. */
  readonly said: Array<string> = []

  /** Evaluates an expression in the page. */
  abstract run<A = unknown>(expression: string): Promise<A>
  abstract open(url: string): Promise<void>
  /** Types into the focused element. */
  abstract type(text: string): Promise<unknown>
  abstract press(key: string, code?: number): Promise<void>

  text(): Promise<string> {
    return this.run("document.body.innerText")
  }

  shows(text: string | RegExp): Promise<unknown> {
    return until(`the page shows ${text}`, async () => {
      const shown = await this.text()
      return typeof text === "string" ? shown.includes(text) : text.test(shown)
    }).catch(async (error: unknown) => {
      throw new Error(`${String(error)}\n${await this.text()}\n${this.said.join("\n").slice(0, 3000)}`)
    })
  }

  /** Waits for an enabled element whose text starts with `name`, and evaluates `use` with it as `found`. */
  #use<A>(name: string, selector: string, use: string): Promise<NonNullable<A>> {
    return until(`there is “${name}” to click`, () =>
      this.run<A>(`(() => {
        const all = [...document.querySelectorAll(${JSON.stringify(selector)})]
        const found = all.find((one) => one.textContent.trim().startsWith(${JSON.stringify(name)}))
        if (found === undefined || found.ariaDisabled === "true") return false
        ${use}
      })()`))
  }

  click(name: string, selector = controls): Promise<unknown> {
    return this.#use(name, selector, "found.focus(); found.click(); return true")
  }

  /** Scrolls to an element, and returns its center. */
  locate(name: string, selector = controls): Promise<{ readonly x: number; readonly y: number }> {
    return this.#use(
      name,
      selector,
      `found.scrollIntoView({ block: "center" })
      const { height, left, top, width } = found.getBoundingClientRect()
      return { x: left + width / 2, y: top + height / 2 }`
    )
  }

  /** Returns the text of each element that matches. */
  texts(selector: string): Promise<Array<string>> {
    return this.run(`[...document.querySelectorAll(${JSON.stringify(selector)})].map((_) => _.textContent.trim())`)
  }

  /** Replaces the text of the field with this `aria-label` or `<label>`. */
  async fill(label: string, text: string): Promise<void> {
    const name = JSON.stringify(label)
    await until(`there is a field “${label}”`, () =>
      this.run(`(() => {
        const isNamed = (field) => [field.ariaLabel, field.labels?.[0]?.textContent.trim()].includes(${name})
        const found = [...document.querySelectorAll("input, textarea")].find(isNamed)
        found?.focus()
        found?.select()
        return found !== undefined
      })()`))
    await this.type(text)
  }
}
