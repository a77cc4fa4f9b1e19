<script>
  import "../style.css"

  let clicks = $state(0)
</script>

<h1>Home</h1>
<img src="/logo.svg" alt="Logo">
<button onclick={() => clicks++}>Clicks: {clicks}</button>
<a href="/account">Account</a>
