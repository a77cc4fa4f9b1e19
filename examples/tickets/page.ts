export const page = `<!doctype html>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Tickets</title>
<style>
  body { font: 16px system-ui; max-width: 44rem; margin: 2rem auto; padding: 0 1rem }
  fieldset { display: grid; grid-template-columns: repeat(auto-fill, 1.8rem) }
</style>
<h1>Tickets</h1>
<form id="signUp"><input name="email" type="email" aria-label="Email" required> <button>Sign up</button></form>
<form id="order"><fieldset><legend>Seats</legend></fieldset> <button>Order</button></form>
<p role="status"></p>
<ol></ol>
<script type="module">
  const base = location.pathname.replace(/[/]$/, "")
  const user = localStorage.user ??= crypto.randomUUID()
  const make = (tag, fields) => Object.assign(document.createElement(tag), fields)
  const status = document.querySelector("p")

  const boxes = Array.from({ length: 200 }, (_, i) => make("input", { type: "checkbox", title: "Seat " + (i + 1) }))
  document.querySelector("fieldset").append(...boxes)
  new EventSource(base + "/seats").onmessage = ({ data }) => {
    const taken = JSON.parse(data)
    boxes.forEach((box, i) => box.disabled = taken.includes(i + 1))
    for (const box of boxes) if (box.disabled) box.checked = false
  }

  const list = async () => {
    const orders = await (await fetch(base + "/orders", { headers: { user } })).json()
    document.querySelector("ol").replaceChildren(...orders.map(({ id, seats, state }) => {
      const item = make("li", { textContent: "Seats " + seats.join(", ") + ": " + state + " (" + id + ") " })
      if (state === "paid") item.append(make("button", { textContent: "Return", onclick: () => post("/returns", { id, user }) }))
      return item
    }))
  }
  const problems = { 400: "Enter an address, or choose 1 to 8 seats.", 404: "Sign up first.", 409: "That address is taken, or you have signed up already." }
  const post = async (path, body) => {
    const headers = { "content-type": "application/json" }
    const response = await fetch(base + path, { method: "POST", headers, body: JSON.stringify(body) })
    status.textContent = response.ok ? "Done." : problems[response.status] ?? "Please try again."
    await list()
  }

  document.forms.signUp.onsubmit = (event) => {
    event.preventDefault()
    post("/users", { id: user, email: event.target.email.value })
  }
  document.forms.order.onsubmit = (event) => {
    event.preventDefault()
    post("/orders", { id: crypto.randomUUID(), user, seats: boxes.flatMap((box, i) => box.checked ? [i + 1] : []) })
  }
  await list()
</script>`
