/** Builds bin/precompiled: the bundles of the everyday commands, and the scripts that precompile them. */
import { build } from 'esbuild'

/** Most runs need none of these. Except for `yaml`, client-node imports them for proxies and for auth providers. */
const RARELY_USED = /^(?:openid-client|jsonpath-plus|socks|socks-proxy-agent|hpagent|rfc4648|yaml)$/

/** esbuild keeps the prototype of a CommonJS module's exports, and reads an imported name wherever it is used. */
const deferredExports = (path) => `
  let loaded
  const get = (_, name) => (name === '__esModule' ? undefined : (loaded ??= require('${path}'))[name])
  module.exports = Object.create(new Proxy({}, { get }))`

const deferredFunction = (path) => `module.exports = (...args) => require('${path}')(...args)`

/** A plugin that replaces the matching modules with stubs, which evaluate them on first use. */
function defer(namespace, filter, stubOf) {
  return {
    name: namespace,
    setup: ({ onResolve, onLoad }) => {
      onResolve({ filter, namespace: 'file' }, ({ path, resolveDir }) => ({ namespace, path, pluginData: resolveDir }))
      onLoad({ filter, namespace }, ({ path, pluginData }) => ({ contents: stubOf(path), resolveDir: pluginData }))
    },
  }
}

/** The files that define commands and flags import their actions dynamically. */
const omitOtherActions = {
  name: 'omit other actions',
  setup: ({ onResolve }) =>
    onResolve({ filter: /\.ts$/ }, ({ kind, importer }) => {
      const definesCommands =
        /(?:commands?|commands\/index|-flags)\.ts$/.test(importer) && !importer.includes('/bin/completion/')
      return kind === 'dynamic-import' && definesCommands ? { external: true } : undefined
    }),
}

/** Each bundle is one script, whose value is a function that runs it. */
function bundleOptions(common, names, ...plugins) {
  return {
    entryPoints: names.map((name) => `bin/precompiled/entries/${name}.ts`),
    entryNames: 'precompiled-[name]',
    format: 'cjs',
    plugins: [
      ...common.plugins,
      ...plugins,
      defer('deferred-package', RARELY_USED, deferredExports),
      // undici's HTTP/2 client loads node:http2.
      defer('deferred-function', /^\.\/client-h2\.js$/, deferredFunction),
    ],
    banner: { js: `(function (require, bundleDirectory) {'use strict';` },
    footer: { js: '})' },
    define: { 'import.meta.dirname': 'bundleDirectory' },
    logOverride: { 'empty-import-meta': 'error' },
    supported: { 'dynamic-import': false },
    // The chunks contain the same packages, and have their notices.
    legalComments: 'none',
  }
}

/** `common` has the options of the main build. Returns esbuild's metafiles. */
export function buildPrecompiled(common) {
  const builds = [
    bundleOptions(common, ['get', 'apply', 'status']),
    bundleOptions(common, ['complete'], omitOtherActions),
    { entryPoints: ['bin/precompiled/snapshot.ts'], format: 'cjs' },
    { entryPoints: ['bin/precompiled/write-code-caches.ts'], format: 'esm' },
  ]
  return Promise.all(builds.map(async (options) => (await build({ ...common, ...options })).metafile))
}
