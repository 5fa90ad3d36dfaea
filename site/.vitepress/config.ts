// The manual as a static site. It is built from the pages where they are.
import { copyFileSync } from "node:fs";
import path from "node:path";
import { createMarkdownRenderer, defineConfig } from "vitepress";
import { checkLinks } from "./links";
import { markdown } from "./markdown";
import { address, downloads, find, index, pages, place, repository, root } from "./pages";
import { sidebar } from "./sidebar";

export default defineConfig({
  title: "tidegate",
  description: "Publish a PostgreSQL outbox to NATS JetStream",
  head: [["link", { rel: "icon", href: "data:," }]],

  srcDir: root,
  srcExclude: ["bin/**", ...find("*.md").filter((file) => !pages.includes(file))],
  rewrites: place,
  outDir: path.join(root, "bin/site"),
  cacheDir: path.join(root, "bin/site-cache"),
  metaChunk: true,
  markdown,
  vite: {
    // Each page imports Vue, and has no node_modules above it.
    resolve: { alias: { vue: path.join(root, "site/node_modules/vue") } },
    build: { chunkSizeWarningLimit: 2000 }, // in kB; the search index is one chunk
  },

  themeConfig: {
    sidebar: sidebar(),
    outline: [2, 3],
    nav: [
      { text: "All pages", link: address(index) },
      { text: "Source", link: repository },
    ],
    search: {
      provider: "local",
      options: {
        detailedView: true,
        miniSearch: {
          searchOptions: {
            combineWith: "AND",
            // The steps for the data of earlier releases rank below the guides. The browser gets only this function's text, so it can use no import.
            boostDocument: (id: string) => (id.startsWith("/upgrade.html#") ? 0.1 : 1),
          },
        },
      },
    },
  },

  ignoreDeadLinks: true, // checkLinks finds those, and missing anchors too
  async buildEnd({ outDir }) {
    for (const file of downloads) {
      copyFileSync(path.join(root, file), path.join(outDir, place(file)));
    }
    checkLinks(outDir, await createMarkdownRenderer(root, markdown));
  },
});
