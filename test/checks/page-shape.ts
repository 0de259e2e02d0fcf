import type { Outcome } from './check.ts'
import type { Source } from './sources.ts'

const TASK_PAGE = /^docs\/(?:applications|operations)\/[^/]+\.md$/
const DESIGN_PAGE = /^docs\/design\/[^/]+\.md$/
/** The design pages that cover the whole project instead of one subject. */
const OVERVIEWS = ['docs/design/architecture.md', 'docs/design/dependencies.md']
const FENCE = '```'

/**
 * Checks that each page on running applications or a fleet begins with an example and ends with its limits, and that
 * each design note ends with its files. Pure.
 */
export function pageShape(sources: readonly Source[]): Outcome {
  const pages = sources.filter(({ path }) => TASK_PAGE.test(path) || isDesignNote(path))
  const problems = pages.flatMap((page) => shapeProblems(page).map((problem) => `${page.path}: ${problem}`))
  return { problems, looked: `${pages.length} pages` }
}

function isDesignNote(path: string): boolean {
  return DESIGN_PAGE.test(path) && !OVERVIEWS.includes(path)
}

function shapeProblems({ path, text }: Source): string[] {
  const outline = outlineOf(text)
  const isTaskPage = TASK_PAGE.test(path)
  const lastHeading = isTaskPage ? '## Limits and failures' : '## Files'
  const problems: string[] = []
  if (isTaskPage && !outline.slice(0, 2).includes(FENCE))
    problems.push('begin with an example: there is no code block before the second "##" heading')
  if (outline.findLast((item) => item !== FENCE) !== lastHeading)
    problems.push(`the last "##" heading must be "${lastHeading}"`)
  return problems
}

/** The page's `##` headings, and FENCE for each code block, in order. */
function outlineOf(text: string): string[] {
  const outline: string[] = []
  let isInCodeBlock = false
  for (const line of text.split('\n')) {
    if (line.trimStart().startsWith(FENCE)) {
      if (!isInCodeBlock) outline.push(FENCE)
      isInCodeBlock = !isInCodeBlock
    } else if (!isInCodeBlock && line.startsWith('## ')) outline.push(line)
  }
  return outline
}
