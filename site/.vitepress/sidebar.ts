import type { DefaultTheme } from "vitepress";
import { address, index, linkedFrom, pages, read, resolve } from "./pages";

type Item = DefaultTheme.SidebarItem;

/** sidebar returns the headings of the index, and the link that begins each of its items. It throws if that leaves a page out. */
export function sidebar(): Item[] {
  const parts: Item[] = [];
  let part: Item[] = [];
  let group = part;
  const reached = [index];

  for (const line of read(index).split("\n")) {
    const [, level, heading] = line.match(/^(#+) (.+)/) ?? [];
    const [, label, link] = line.match(/^- \[(.+?)\]\((.+?)\)/) ?? [];
    if (level === "##") {
      part = [];
      group = part;
      parts.push({ text: heading, items: part });
    } else if (level === "###") {
      group = [];
      part.push({ text: heading, items: group, collapsed: true });
    } else if (link) {
      const page = resolve(index, link);
      const below = subpages(page);
      const items = below.map((file) => ({ text: title(file), link: address(file) }));
      group.push({ text: label, link: address(page), ...(items.length > 0 && { items, collapsed: true }) });
      reached.push(page, ...below);
    }
  }

  const missing = pages.filter((page) => !reached.includes(page));
  if (missing.length > 0) {
    throw new Error(`the sidebar lacks ${missing.join(", ")}: list each in ${index}, or in the overview of its folder`);
  }
  return parts;
}

/** subpages returns the pages of the folder x that x/README.md or x.md links to, in the order of their last links. */
function subpages(page: string): string[] {
  const folder = page.replace(/(\/README)?\.md$/, "/");
  const linked = linkedFrom(page).filter((file) => file.startsWith(folder) && pages.includes(file));
  return linked.filter((file, i) => i === linked.lastIndexOf(file));
}

function title(page: string): string {
  return read(page).match(/^# (.+)/m)?.[1] ?? page;
}
