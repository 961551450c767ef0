// Starts the player with the animation embedded in the page.
(async () => {
  let animation;
  try {
    const bytes = Uint8Array.from(atob($("film").textContent.trim()), (c) => c.charCodeAt(0));
    animation = await new Response(new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"))).json();
  } catch (error) {
    // All texts remain visible, as in print.
    $("screen").textContent = "This browser can't decompress the animation. Use a newer one. " + error;
    return;
  }
  paint(animation.styles);
  const { refresh, seek } = player(animation);
  refresh();
  const wanted = [...document.querySelectorAll("article")].findIndex((one) => "#text-" + one.dataset.step === location.hash);
  seek(animation.stops[Math.max(wanted, 0)] ?? animation.start);
})();
