/** Rewraps the long paragraphs of the given Markdown files, or of all documentation. Part of `npm run fix`. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { wrapProse } from './wrap-prose.ts'

const ROOT = join(import.meta.dirname, '../..')

const listPages = (directory: string, recursive: boolean): string[] =>
  readdirSync(directory, { recursive, encoding: 'utf8' })
    .filter((name) => name.endsWith('.md'))
    .map((name) => join(directory, name))

const allPages = [...listPages(ROOT, false), ...listPages(join(ROOT, 'docs'), true), join(ROOT, 'test/README.md')]
const named = process.argv.slice(2)
for (const path of named.length > 0 ? named : allPages) {
  const text = readFileSync(path, 'utf8')
  const wrapped = wrapProse(text)
  if (wrapped !== text) writeFileSync(path, wrapped)
}
