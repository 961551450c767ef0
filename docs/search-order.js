// mdBook ranks a search result by its words alone, so a design decision could come before the guide on the same subject.
(() => {
    const isDecision = (result) => result.doc.breadcrumbs.startsWith("Design decisions");
    const search = elasticlunr.Index.prototype.search;
    elasticlunr.Index.prototype.search = function (...query) {
        // The sort is stable, so each half keeps its ranking.
        return search.apply(this, query).sort((a, b) => isDecision(a) - isDecision(b));
    };
})();
