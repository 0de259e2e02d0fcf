/** The bundler does not follow a name in a variable. */
const PACKAGE: string = '@kubernetes/client-node'

/** Loads the whole 14 MB library. Like the program's bundle, the test bundles contain only its kubeconfig handling. */
export const importClientNode = (): Promise<typeof import('@kubernetes/client-node')> => import(PACKAGE)
