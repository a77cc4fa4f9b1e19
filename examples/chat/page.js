export const page = `<!doctype html>
<meta charset="utf-8">
<title>Chat</title>
<ol></ol>
<form><input name="text" aria-label="Message" required> <button>Send</button></form>
<script type="module">
  const base = location.pathname.replace(/[/]$/, "")
  const show = (text) =>
    document.querySelector("ol").append(Object.assign(document.createElement("li"), { textContent: text }))

  const connect = (seen) => {
    const events = new EventSource(base + "/events?seen=" + seen)
    events.onmessage = ({ data, lastEventId }) => {
      seen = lastEventId
      show(JSON.parse(data))
    }
    // The browser reconnects after a lost connection, but gives up after an error status, such as 503.
    events.onerror = () => {
      if (events.readyState === EventSource.CLOSED) setTimeout(() => connect(seen), 1000)
    }
  }
  connect(0)

  document.forms[0].onsubmit = async (event) => {
    event.preventDefault()
    const response = await fetch(base + "/", { method: "POST", body: event.target.text.value })
    if (response.ok) event.target.reset()
  }
</script>`
