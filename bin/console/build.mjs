/**
 * Builds the console page into dist/console/: content-hashed assets and the two HTML documents that load them. Nothing
 * is inline, so the Content Security Policy can forbid inline scripts and styles.
 */
import { rmSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { build } from 'esbuild'

const PAGE = 'bin/console/page'

const ICON = `data:image/svg+xml,${encodeURIComponent(
  '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 24 24"><path fill="#2f7fd6" d="M13 1v15H3zM15 6l6 10h-6zM1 18h22l-4 5H5z"/></svg>',
)}`

const document = (title, { script, style, imports }) => `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>${title}</title>
<link rel="icon" href="${ICON}">
<link rel="stylesheet" href="/assets/${style}">
${imports.map((path) => `<link rel="modulepreload" href="/assets/${path}">\n`).join('')}<script type="module" src="/assets/${script}"></script>
</head>
<body></body>
</html>
`

/** The output of an entry point: its script, static imports and stylesheet. */
function filesOf({ outputs }, entry) {
  const [path, { cssBundle }] = Object.entries(outputs).find(([, { entryPoint }]) => entryPoint === entry)
  const needed = new Set([path])
  for (const each of needed)
    for (const { kind, path: used } of outputs[each].imports) if (kind === 'import-statement') needed.add(used)
  needed.delete(path)
  return { script: basename(path), style: basename(cssBundle), imports: [...needed].map((used) => basename(used)) }
}

/** zod would add 90 KB to the page, and calls `new Function`, which its Content Security Policy forbids. */
function assertNoSchemas({ outputs }) {
  const inputs = Object.values(outputs).flatMap((output) => Object.keys(output.inputs))
  if (inputs.some((path) => path.includes('node_modules/zod/')))
    throw new Error('the console page includes zod; move the schema out of the module that the page imports')
}

/** Returns esbuild's metafile. */
export async function buildPage(root, out) {
  rmSync(join(out, 'console'), { recursive: true, force: true })
  const entries = { index: `${PAGE}/main.tsx`, terminal: `${PAGE}/terminal/main.ts` }
  const { metafile } = await build({
    absWorkingDir: root,
    entryPoints: Object.values(entries).map((path) => ({
      in: path,
      out: path.includes('terminal') ? 'terminal' : 'page',
    })),
    outdir: join(out, 'console/assets'),
    tsconfig: join(root, PAGE, 'tsconfig.json'),
    alias: { 'node:util': join(root, PAGE, 'equal.ts') },
    bundle: true,
    splitting: true,
    format: 'esm',
    platform: 'browser',
    target: 'es2022',
    entryNames: '[name]-[hash]',
    chunkNames: '[name]-[hash]',
    minify: true,
    legalComments: 'none',
    metafile: true,
    logLevel: 'warning',
  })
  assertNoSchemas(metafile)
  for (const [name, entry] of Object.entries(entries))
    writeFileSync(join(out, 'console', `${name}.html`), document('Flotilla', filesOf(metafile, entry)))
  return metafile
}
