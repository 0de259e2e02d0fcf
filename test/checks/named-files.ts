import { posix } from 'node:path'
import type { Outcome } from './check.ts'
import type { Source } from './sources.ts'

export const isPage = (path: string) => /^(?:docs\/.+|README|test\/README|CONTRIBUTING|SECURITY)\.md$/.test(path)
const QUOTED = /`([^`\n]+)`/g
const LINK = /\]\(([^)#:\s]+)(?:#[^)\s]*)?\)/g
const ANCHOR_LINK = /\]\(([^)#:\s]*)#([^)\s]+)\)/g
const PATH = /^[\w.@-]+(?:\/[\w.@-]+)*\/?$/

/** Checks that every repository path and heading that the docs quote or link to exists. */
export function namedFiles(sources: readonly Source[]): Outcome {
  const paths = sources.map(({ path }) => path)
  const known = new Set(paths.flatMap(withFolders))
  const isOurs = (word: string) =>
    PATH.test(word) && (/\.(?:ts|mjs)$/.test(word) || known.has(`${word.split('/')[0]}/`))
  const pages = sources.filter(({ path }) => isPage(path))
  const anchors = new Map(pages.map(({ path, text }) => [path, headingAnchors(text)]))
  let count = 0
  const problems = pages.flatMap(({ path, text }) => {
    const quoted = [...text.matchAll(QUOTED)].flatMap(([, words = '']) => words.split(/\s+/).filter(isOurs))
    const linked = [...text.matchAll(LINK)].map(([, to = '']) => posix.join(posix.dirname(path), to))
    const named = new Set([...quoted, ...linked])
    count += named.size
    const missing = [...named].filter((each) => !known.has(each) && !known.has(`${each}/`))
    return [
      ...missing.map((each) => `${path}: there is no ${each} (a file is named by its whole path)`),
      ...brokenAnchors({ path, text }, anchors),
    ]
  })
  return { problems, looked: `${count} files named on ${pages.length} pages` }
}

/** The anchors that GitHub derives from a page's headings. */
function headingAnchors(text: string): Set<string> {
  const prose = text.split(/^```/m).filter((_, at) => at % 2 === 0)
  const headings = prose.flatMap((part) => [...part.matchAll(/^#+ (.+)$/gm)].map(([, heading = '']) => heading))
  return new Set(
    headings.map((heading) =>
      heading
        .toLowerCase()
        .replaceAll(/[^\w -]/g, '')
        .replaceAll(' ', '-'),
    ),
  )
}

function brokenAnchors({ path, text }: Source, anchors: ReadonlyMap<string, ReadonlySet<string>>): string[] {
  return [...text.matchAll(ANCHOR_LINK)].flatMap(([, file, anchor = '']) => {
    const page = file ? posix.join(posix.dirname(path), file) : path
    return anchors.get(page)?.has(anchor) === false ? [`${path}: ${page} has no heading for #${anchor}`] : []
  })
}

/** `a/b.ts` → `a/`, `a/b.ts`. */
function withFolders(path: string): string[] {
  const parts = path.split('/')
  return parts.map((_, at) => parts.slice(0, at + 1).join('/') + (at + 1 < parts.length ? '/' : ''))
}
