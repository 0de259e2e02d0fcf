/** The URLs that an Ingress serves. */

export interface Backend {
  readonly service?: { readonly name: string; readonly port?: { readonly name?: string; readonly number?: number } }
}

export interface Ingress {
  readonly spec?: {
    readonly ingressClassName?: string
    readonly defaultBackend?: Backend
    readonly tls?: readonly { readonly hosts?: readonly string[]; readonly secretName?: string }[]
    readonly rules?: readonly {
      readonly host?: string
      readonly http?: {
        readonly paths?: readonly { readonly path?: string; readonly pathType?: string; readonly backend: Backend }[]
      }
    }[]
  }
  readonly status?: {
    readonly loadBalancer?: { readonly ingress?: readonly { readonly ip?: string; readonly hostname?: string }[] }
  }
}

export interface Route {
  readonly url: string
  /** False for a pattern, which a browser cannot open. */
  readonly isLink: boolean
  readonly pathType: string | undefined
  readonly backend: Backend
}

export function listRoutes({ spec: { tls = [], rules = [] } = {} }: Ingress): Route[] {
  const hasTls = (host: string) =>
    tls.some(({ hosts }) => !hosts?.length || hosts.includes(host) || hosts.includes(host.replace(/^[^.]+/, '*')))
  return rules.flatMap(({ host = '*', http }) =>
    (http?.paths ?? []).map(({ path = '/', pathType, backend }) => ({
      url: `${hasTls(host) ? 'https' : 'http'}://${host}${path}`,
      isLink: !host.includes('*') && path.startsWith('/'),
      pathType,
      backend,
    })),
  )
}
