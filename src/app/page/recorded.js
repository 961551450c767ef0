// Starts the player with the film that is packed into the page.
(async () => {
  let film;
  try {
    const bytes = Uint8Array.from(atob($("film").textContent.trim()), (c) => c.charCodeAt(0));
    film = await new Response(new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"))).json();
  } catch (error) {
    // All texts are there, as on paper.
    $("screen").textContent = "This browser can't unpack the film. A newer one can. " + error;
    return;
  }
  paint(film.looks);
  const { grown, seek } = player(film);
  grown();
  const wanted = [...document.querySelectorAll("article")].findIndex((one) => "#text-" + one.dataset.step === location.hash);
  seek(film.stops[Math.max(wanted, 0)] ?? 0);
})();
