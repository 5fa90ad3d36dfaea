import { existsSync, readFileSync } from "node:fs";
import path from "node:path";
import type { MarkdownRenderer } from "vitepress";
import { exists, pages, place, read, repository, root } from "./pages";

const site = "http://localhost/";
const sources = `${repository}/blob/main/`;

/** checkLinks throws if a built page links to a file or an anchor that the site or the checkout lacks. It requests nothing. */
export function checkLinks(outDir: string, md: MarkdownRenderer): void {
  const built = (file: string) => readFileSync(path.join(outDir, file), "utf8");

  function works(url: URL): boolean {
    const id = ` id="${decodeURIComponent(url.hash.slice(1))}"`;
    const target = decodeURIComponent(url.origin + url.pathname);
    if (target.startsWith(site)) {
      const file = target.replace(/\/$/, "/index.html").slice(site.length);
      return existsSync(path.join(outDir, file)) && (!url.hash || built(file).includes(id));
    }

    const file = target.slice(sources.length);
    if (!exists(file)) return false;
    if (!url.hash || !file.endsWith(".md")) return true;
    return md.render(read(file), { path: path.join(root, file) }).includes(id);
  }

  const broken = new Set<string>();
  let checked = 0;
  for (const page of pages) {
    const file = place(page).replace(/\.md$/, ".html");
    for (const [, href] of built(file).matchAll(/<a\b[^>]* href="([^"]+)"/g)) {
      const url = new URL(href, site + file);
      if (!url.href.startsWith(site) && !url.href.startsWith(sources)) continue;
      checked++;
      if (!works(url)) broken.add(`${page}: ${href}`);
    }
  }

  if (broken.size > 0) throw new Error(`broken links:\n${[...broken].join("\n")}`);
  console.log(`checked ${checked} links on ${pages.length} pages`);
}
