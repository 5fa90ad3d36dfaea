// The pages are written for GitHub. These options make VitePress read them in the same way.
import path from "node:path";
import { slug } from "github-slugger";
import type { MarkdownEnv, MarkdownOptions, MarkdownRenderer } from "vitepress";
import { address, resolve, root } from "./pages";

export const markdown: MarkdownOptions = {
  html: false, // Vue would take <id> for an element
  attrs: { disable: true }, // or {name} would become an attribute
  anchor: { slugify: (heading) => slug(heading) },
  config(md) {
    md.disable("emoji");
    md.use(hiddenComments).use(explicitAnchors).use(literalBraces).use(repositoryLinks);
  },
};

/** hiddenComments skips each line that is an HTML comment. */
function hiddenComments(md: MarkdownRenderer): void {
  md.block.ruler.before(
    "html_block",
    "comment",
    (state, line, _end, silent) => {
      if (!/^ *<!--.*-->$/.test(state.getLines(line, line + 1, 0, false))) return false;
      if (!silent) state.line = line + 1;
      return true;
    },
    { alt: ["paragraph", "blockquote"] }, // a comment also ends a paragraph, a quote or a table
  );
}

/** explicitAnchors allows the only HTML element in the pages: the anchor that a moved section leaves behind. */
function explicitAnchors(md: MarkdownRenderer): void {
  md.inline.ruler.push("explicit_anchor", (state, silent) => {
    const anchor = state.src.slice(state.pos).match(/^<a id="[\w-]+"><\/a>/)?.[0];
    if (!anchor) return false;
    if (!silent) state.push("html_inline", "", 0).content = anchor;
    state.pos += anchor.length;
    return true;
  });
}

/** literalBraces keeps Vue from evaluating {{…}}. */
function literalBraces(md: MarkdownRenderer): void {
  const render = md.renderer.render.bind(md.renderer);
  md.renderer.render = (...args) => render(...args).replaceAll("{{", "&#123;&#123;");
}

/** repositoryLinks replaces each relative link with the address of its file. */
function repositoryLinks(md: MarkdownRenderer): void {
  md.core.ruler.push("repository_links", (state) => {
    const env: MarkdownEnv = state.env;
    for (const token of state.tokens.flatMap((block) => block.children ?? [])) {
      const [, link, anchor = ""] = token.attrGet("href")?.match(/^([^:#]+)(#.*)?$/) ?? [];
      if (link) {
        const page = path.relative(root, env.realPath ?? env.path);
        token.attrSet("href", address(resolve(page, link)) + anchor);
      }
    }
  });
}
