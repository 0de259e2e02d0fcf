/** Finds the imports and exports of an ES module that esbuild has written, and the places that refer to them. */
import { parse } from 'acorn'
import { ancestor, base, recursive } from 'acorn-walk'

/** The name under which a module exports the object of all its exports. */
export const NAMESPACE = '*'

/** The local name of an expression that is the default export. */
export const DEFAULT_EXPORT = '$$default'

const IMPORTED_NAMES = { ImportDefaultSpecifier: 'default', ImportNamespaceSpecifier: NAMESPACE }
const MODULE_SYNTAX = ['ImportDeclaration', 'ExportNamedDeclaration', 'ExportAllDeclaration']

const nameOf = (node) => node.name ?? node.value

export function parseModule(code) {
  const program = parse(code, { ecmaVersion: 'latest', sourceType: 'module' })
  const statements = (type) => program.body.filter((node) => node.type === type)
  const imports = new Map(statements('ImportDeclaration').flatMap(listImports))
  const constants = statements('VariableDeclaration').filter(({ kind }) => kind === 'const')
  const deferred = findDeferred(constants, imports)
  const [defaultExport] = statements('ExportDefaultDeclaration')
  const exports = new Map(statements('ExportNamedDeclaration').flatMap(listExports))
  if (defaultExport) exports.set('default', DEFAULT_EXPORT)
  return {
    code,
    /** The specifier and the imported name, by local name. */
    imports,
    /** The local name, by exported name. */
    exports,
    /** The words before the value of `export default`. */
    defaultKeywords: defaultExport ? [{ start: defaultExport.start, end: defaultExport.declaration.start }] : [],
    /** The specifiers of `export *`. */
    reexports: statements('ExportAllDeclaration').map(({ source }) => source.value),
    /** The specifiers of the import statements, and whether each imports any name. */
    requests: statements('ImportDeclaration').map(({ source, specifiers }) => ({
      specifier: source.value,
      isBare: specifiers.length === 0,
    })),
    moduleSyntax: program.body.filter(({ type }) => MODULE_SYNTAX.includes(type)).map(rangeOf),
    constants: constants.map((node) => ({ ...rangeOf(node), declarators: node.declarations.map(describeDeclarator) })),
    /** The constants that are evaluated on first use. */
    deferred,
    ...findUses(program, (name) => imports.has(name) || deferred.has(name)),
  }
}

function rangeOf({ start, end }) {
  return { start, end }
}

function describeDeclarator(node) {
  return { ...rangeOf(node), name: node.id.name, nameEnd: node.id.end }
}

function listImports({ source, specifiers }) {
  return specifiers.map(({ type, local, imported }) => [
    local.name,
    { specifier: source.value, name: IMPORTED_NAMES[type] ?? nameOf(imported) },
  ])
}

function listExports({ declaration, source, specifiers }) {
  if (declaration || source) throw new Error('expected the exports in one list, as esbuild writes them')
  return specifiers.map(({ local, exported }) => [nameOf(exported), local.name])
}

/** Evaluating these would load another module: their value is computed from an import, or from such a constant. */
function findDeferred(constants, imports) {
  const deferred = new Set()
  for (const { id, init } of constants.flatMap(({ declarations }) => declarations)) {
    if (id.type !== 'Identifier' || init.type === 'ClassExpression') continue
    const Identifier = ({ name }) => {
      if (imports.has(name) || deferred.has(name)) deferred.add(id.name)
    }
    recursive(init, undefined, { Identifier, Function: () => {} }, base)
  }
  return deferred
}

/** esbuild renames a variable that shadows another, so every use of a name refers to the top-level one. */
function findUses(program, isLazy) {
  const references = []
  const dynamicImports = []
  const importMetas = []
  ancestor(program, {
    Identifier: (node, ancestors) => {
      if (!isLazy(node.name)) return
      references.push({ ...rangeOf(node), name: node.name, isShorthand: ancestors.at(-2).shorthand === true })
    },
    VariablePattern: ({ name }, ancestors) => {
      const isTopLevelConstant = ancestors.at(-4) === program && ancestors.at(-3).kind === 'const'
      if (isLazy(name) && !isTopLevelConstant) throw new Error(`"${name}" is shadowed or assigned`)
    },
    ImportExpression: (node) => dynamicImports.push({ ...rangeOf(node), specifier: node.source.value }),
    MetaProperty: (node) => {
      if (node.meta.name === 'import') importMetas.push(rangeOf(node))
    },
  })
  return { references, dynamicImports, importMetas }
}
