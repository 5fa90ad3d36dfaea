// Which files are pages, and their addresses. A file is named by its path in the repository.
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";

export const root = fileURLToPath(new URL("../..", import.meta.url));
export const repository = "https://github.com/tidegate-cdc/tidegate";
export const index = "docs/README.md";
const home = "README.md";

/** downloads are served as they are. */
export const downloads = find("docs/*.json");

const listed = [home, ...linkedFrom(index)];

/** pages holds the home page, the Markdown files of docs/, and those elsewhere that the index links to. */
export const pages = find("*.md").filter((file) => file.startsWith("docs/") || listed.includes(file));

/** find returns the files that match a pattern, unless git ignores them. */
export function find(pattern: string): string[] {
  const args = ["ls-files", "-z", "--cached", "--others", "--exclude-standard", pattern];
  const files = execFileSync("git", args, { cwd: root, encoding: "utf8" }).split("\0");
  return files.filter((file) => file !== "" && exists(file));
}

export function exists(file: string): boolean {
  return existsSync(path.join(root, file));
}

export function read(file: string): string {
  return readFileSync(path.join(root, file), "utf8");
}

/** resolve returns the file that a relative link of a page means. */
export function resolve(page: string, link: string): string {
  return path.join(path.dirname(page), link);
}

/** linkedFrom returns the Markdown files that a page links to without an anchor, in order. */
export function linkedFrom(page: string): string[] {
  return [...read(page).matchAll(/\]\(([^):]+\.md)\)/g)].map(([, link]) => resolve(page, link));
}

/** place returns the path of a file within the site. */
export function place(file: string): string {
  if (file === home) return "index.md";
  if (file === index) return "contents.md";
  const moved = file.startsWith("docs/") ? path.relative("docs", file) : path.join("repository", file);
  return moved.replace(/README\.md$/, "index.md");
}

/** address returns the URL of a file: on the site if it is there, and otherwise on GitHub. */
export function address(file: string): string {
  if (pages.includes(file) || downloads.includes(file)) {
    return `/${place(file).replace(/(?<=^|\/)index\.md$/, "").replace(/\.md$/, ".html")}`;
  }
  return `${repository}/blob/main/${file}`;
}
