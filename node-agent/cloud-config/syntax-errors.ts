/** Says what is behind a mistake of YAML, which its parser tells in terms of grammar. */
import { visit } from 'yaml'
import type { Composed } from '../../lib/yaml-documents.ts'

interface Mistake {
  readonly at: number
  readonly message: string
}

/** The first of a text; those behind it are mostly its consequences. */
export function firstSyntaxError({ text, documents, lines }: Composed): Mistake | undefined {
  const errors = documents.flatMap((document) => document.errors).toSorted((a, b) => a.pos[0] - b.pos[0])
  const [first] = errors
  if (first === undefined) return undefined
  const [at] = first.pos
  for (const { message, pos } of errors) {
    const [, quote, bracket] = /^Missing closing (["'])quote|end with a ([\]}])$/.exec(message) ?? []
    const sign = bracket === undefined ? quote : bracket === ']' ? '[' : '{'
    const open = sign === undefined ? undefined : lastOpened({ text, documents, lines }, sign, pos[0])
    if (open !== undefined) return { at: open, message: `this ${sign} is never closed: write its counterpart` }
  }
  const written = text.split('\n')
  const { line } = lines.linePos(at)
  const [before, after] = [written.slice(0, line - 1), written[line] ?? '']
  return { at, message: explain(before, written[line - 1] ?? '', after) ?? plain(first.message) }
}

/** Where the innermost value begins that has this sign first and goes on to that place. */
function lastOpened({ text, documents }: Composed, sign: string, errorAt: number): number | undefined {
  let found: number | undefined
  for (const document of documents)
    visit(document, {
      Node: (_, { range }) => {
        const [from = 0, to = 0] = range ?? []
        if (text[from] === sign && from < errorAt && to >= errorAt) found = from
      },
    })
  return found
}

const indentOf = (line: string): number => line.search(/[^ ]|$/)

function explain(before: readonly string[], line: string, after: string): string | undefined {
  const above = before.findLast((each) => each.trim() !== '') ?? ''
  const key = /(?<![\w-])([\w-]+): *[|>][-+\d]*\s*$/.exec(above)?.[1]
  if (/^ *\t/.test(line)) return 'a tab stands where the line is indented: use spaces'
  if (key !== undefined) return `the text of ${key} is not indented: begin its lines further right than ${key}`
  const mistaken = /^\s*(?:- +)?([\w-]+):(?=[^\s/])(\S*)/.exec(line)
  if (mistaken) return `a space is missing behind the colon: write ${mistaken[1]}: ${mistaken[2]}`
  const start = /:\s+([@`%])/.exec(line)?.[1]
  if (start !== undefined) return `no plain text begins with ${start}: put quotes around it`
  if (/^\s*(?:- +)?[\w-]+: .*: /.test(line)) return 'a second colon stands in the value: put quotes around it'
  if (!/:(\s|$)/.test(line))
    return 'this line has no key: write KEY: VALUE, or indent it if it belongs to what is above'
  if (/: +["'].*["']/.test(line)) return 'text stands behind the closing quote: put one pair of quotes around all of it'
  if (indentOf(after) > indentOf(line))
    return 'the next line is indented further than this one: begin both in one column'
  if (indentOf(above) !== indentOf(line)) return 'this line begins in another column than those it belongs to: align it'
  return undefined
}

const plain = (message: string): string => `${message.charAt(0).toLowerCase()}${message.slice(1)}`
