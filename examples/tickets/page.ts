export const page = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Tickets</title>
<style>
  html { scroll-padding-bottom: 6rem }
  body { font: 16px system-ui; max-width: 50rem; margin: 2rem auto; padding: 0 1rem }
  button, input { font: inherit; min-height: 2.25rem }
  #seats { display: grid; grid-template-columns: repeat(10, 1fr); gap: 2px }
  @media (width > 50rem) { #seats { grid-template-columns: repeat(20, 1fr) } }
  #seats button { padding: 0; font-size: 0.8rem; color: black; background: white; border: 1px solid gray }
  #seats [aria-pressed=true] { color: white; background: navy }
  #seats [aria-disabled=true] { color: dimgray; background: gainsboro; text-decoration: line-through }
  #bar { position: sticky; bottom: 0; display: flex; gap: 1rem; align-items: center; padding: 0.5rem; background: linen }
</style>
<h1>Tickets</h1>
<form><label>Email address <input name="email" type="email" required></label> <button>Sign up</button></form>
<p>Choose 1 to 8 seats. The arrow keys move between them. <strong id="offline">Connecting…</strong></p>
<div id="seats" role="toolbar" aria-label="Seats"></div>
<div id="bar"><button id="order">Order</button> <span role="status"></span></div>
<h2>Your orders</h2>
<ul aria-live="polite"></ul>
<script type="module">
  const base = location.pathname.replace(/[/]$/, "")
  const user = localStorage.user ??= crypto.randomUUID()
  const find = (selector) => document.querySelector(selector)
  const make = (tag, fields) => Object.assign(document.createElement(tag), fields)
  const say = (text) => find("[role=status]").textContent = text

  // Requests. One that gets no answer may still have arrived, so the page claims neither success nor failure.
  const post = async (path, body, problems) => {
    say("Sending…")
    try {
      const request = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) }
      const response = await fetch(base + path, { ...request, signal: AbortSignal.timeout(15_000) })
      if (response.ok) return response.status === 204 ? {} : await response.json()
      say(problems[response.status] ?? "The shop is unavailable. It is safe to try again.")
    } catch {
      say("The shop did not answer. It is safe to try again.")
    }
  }
  const outcomes = {
    rejected: "Not ordered: one of those seats is taken.",
    expired: "That order has expired.",
    returned: "That order has been returned.",
    final: "That order is final, and cannot be returned."
  }
  const report = ({ seats, state }) => say(outcomes[state] ?? "You ordered seats " + seats.join(", ") + ".")

  find("form").onsubmit = async (event) => {
    event.preventDefault()
    const problems = { 400: "Enter a valid address.", 409: "That address is taken, or you have signed up already." }
    if (await post("/users", { id: user, email: event.target.email.value }, problems)) say("You are signed up.")
  }

  // Orders. The cart keeps its ID until the shop has answered and the buyer chooses again, so a double click or a
  // retry repeats the same order.
  const answered = new Set()
  const chosen = new Set()
  let taken = []
  let cart = { id: crypto.randomUUID(), user, seats: [] }
  let isSent = false

  const choose = (seat) => {
    if (taken.includes(seat)) return
    if (!chosen.delete(seat)) chosen.add(seat)
    cart = { id: answered.has(cart.id) ? crypto.randomUUID() : cart.id, user, seats: [...chosen] }
    isSent = false
    drawSeats()
  }
  find("#order").onclick = async () => {
    // A seat may have been taken since it was chosen. A repeat sends the same seats again.
    if (!isSent) cart.seats = [...chosen]
    isSent = true
    const order = await post("/orders", cart, { 400: "Choose 1 to 8 seats.", 404: "Sign up first." })
    if (!order) return
    answered.add(order.id)
    chosen.clear()
    drawSeats()
    report(order)
  }
  const giveBack = async (id) => {
    const order = await post("/returns", { id, user }, {})
    if (order) report(order)
  }
  const drawOrder = ({ id, seats, state }) => {
    const item = make("li", { textContent: "Seats " + seats.join(", ") + ": " + state + " (" + id + ") " })
    if (state === "paid") item.append(make("button", { textContent: "Return", onclick: () => giveBack(id) }))
    return item
  }

  // The seat map. It is one tab stop: the seat that last had the focus.
  const grid = find("#seats")
  const buttons = Array.from({ length: 200 }, (_, i) => i + 1).map((seat) =>
    make("button", { textContent: seat, ariaLabel: "Seat " + seat, tabIndex: -1, onclick: () => choose(seat) }))
  const drawSeats = () => buttons.forEach((button, i) =>
    Object.assign(button, { ariaPressed: chosen.has(i + 1), ariaDisabled: taken.includes(i + 1) }))
  const moveTabStop = (target) => buttons.forEach((button) => button.tabIndex = button === target ? 0 : -1)

  grid.append(...buttons)
  moveTabStop(buttons[0])
  grid.addEventListener("focusin", ({ target }) => moveTabStop(target))
  grid.onkeydown = (event) => {
    const columns = getComputedStyle(grid).gridTemplateColumns.split(" ").length
    const step = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -columns, ArrowDown: columns }[event.key]
    if (!step) return
    event.preventDefault()
    buttons[buttons.indexOf(event.target) + step]?.focus()
  }

  // Live updates. An EventSource cannot set a header, and a URL would put the user's ID in logs.
  document.cookie = "user=" + user + "; samesite=strict; path=" + (base || "/")
  const connect = () => {
    const events = new EventSource(base + "/seats")
    events.onmessage = ({ data }) => {
      find("#offline").hidden = true
      taken = JSON.parse(data)
      for (const seat of taken) chosen.delete(seat)
      drawSeats()
    }
    events.addEventListener("orders", ({ data }) => {
      const orders = JSON.parse(data)
      for (const { id } of orders) answered.add(id)
      find("ul").replaceChildren(...orders.map(drawOrder))
    })
    // The browser reconnects after a lost connection, but gives up after an error status, such as 503.
    events.onerror = () => {
      find("#offline").hidden = false
      if (events.readyState === EventSource.CLOSED) setTimeout(connect, 1000)
    }
  }
  connect()
</script>`
