const ELEMENTS = { '-': 'del', '+': 'ins' } as const

/** One hunk of a diff. Each line starts with `-`, `+` or a space. */
export function DiffLines({ title, lines }: { readonly title?: string; readonly lines: readonly string[] }) {
  return (
    <pre>
      {title && <b>{title}</b>}
      {lines.map((line, at) => {
        const sign = line.charAt(0)
        const Line = sign === '-' || sign === '+' ? ELEMENTS[sign] : 'span'
        return <Line key={at}>{`${sign} ${line.slice(1)}\n`}</Line>
      })}
    </pre>
  )
}
