/**
 * Turns a parsed module into a function that bin/loader/run.ts calls. An import or a deferred constant becomes a
 * variable that is assigned where it is used: `connect(url)` becomes `(connect??=$$(12,3))(url)`, which is export 3 of
 * module 12. The function returns another one, which maps these numbers to the exports.
 */
import { DEFAULT_EXPORT, NAMESPACE } from './parse.mjs'

const initializerOf = (name) => `$$${name}`

/**
 * `links` supplies expressions for what is outside the module: `formatValue(specifier, name)` for an import, and
 * `importMeta`. Its `eager` specifiers are evaluated first, and `exported` has the names in the order of their numbers.
 */
export function rewriteModule(module, links) {
  const { imports, deferred } = module
  const read = (name) => {
    if (deferred.has(name)) return `(${name}??=${initializerOf(name)}())`
    if (!imports.has(name)) return name
    return `(${name}??=${links.formatValue(imports.get(name).specifier, imports.get(name).name)})`
  }
  const importDynamically = ({ specifier }) =>
    specifier === undefined
      ? `Promise.reject(new Error("an import with a computed name is not bundled"))`
      : `Promise.resolve().then(()=>${links.formatValue(specifier, NAMESPACE)})`
  const edits = [
    ...module.moduleSyntax.map((range) => ({ ...range, text: ';' })),
    ...module.defaultKeywords.map((range) => ({ ...range, text: `const ${DEFAULT_EXPORT}=` })),
    ...module.constants.flatMap((declaration) => deferConstants(declaration, deferred)),
    ...module.references.map((use) => ({ ...use, text: `${use.isShorthand ? `${use.name}:` : ''}${read(use.name)}` })),
    ...module.dynamicImports.map((use) => ({ ...use, text: importDynamically(use) })),
    ...module.importMetas.map((range) => ({ ...range, text: links.importMeta })),
  ]
  const variables = [...imports.keys(), ...deferred]
  return [
    '(function($$,require,$$$){"use strict";',
    variables.length > 0 ? `var ${variables.join()};` : '',
    ...links.eager.map((specifier) => `${links.formatValue(specifier, undefined)};`),
    applyEdits(module.code, edits).replace(/^;+/, '').trimEnd(),
    formatExports(module, links, read),
    '});\n',
  ].join('')
}

/** `const a=f(),b=1` becomes `const $$a=()=>(f()),b=1`. */
function deferConstants({ declarators }, deferred) {
  return declarators
    .filter(({ name }) => deferred.has(name))
    .flatMap(({ name, start, nameEnd, end }) => [
      { start, end: nameEnd + '='.length, text: `${initializerOf(name)}=()=>(` },
      { start: end, end, text: ')' },
    ])
}

function formatExports({ exports }, links, read) {
  const readExport = (name) => (exports.has(name) ? read(exports.get(name)) : links.reexportOf(name))
  const formatNamespace = () =>
    `{${links.listAllExports().map((name) => `get ${JSON.stringify(name)}(){return ${readExport(name)}}`)}}`
  const cases = links.exported.map(
    (name, number) => `case ${number}:return ${name === NAMESPACE ? formatNamespace() : readExport(name)};`,
  )
  return `\n;return $$0=>{switch($$0){${cases.join('')}}}`
}

/** An edit inside of a replaced range is dropped. */
function applyEdits(code, edits) {
  const parts = []
  let position = 0
  for (const { start, end, text } of edits.toSorted((a, b) => a.start - b.start || a.end - b.end)) {
    if (start < position) continue
    parts.push(code.slice(position, start), text)
    position = end
  }
  return [...parts, code.slice(position)].join('')
}
