# The image of postgresql.yaml: Debian 12's PostgreSQL 15 and Patroni 3.0.
FROM debian:bookworm-slim
# The JIT compiler is removed, because it would be a third of the image.
RUN groupadd --gid 5432 postgres \
 && useradd --uid 5432 --gid postgres --home-dir /tmp postgres \
 && mkdir -p /etc/postgresql-common/createcluster.d \
 && echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.d/patroni.conf \
 && apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends patroni postgresql-15 tini \
 && rm -rf /var/lib/apt/lists/* /etc/ssl/private/* /usr/lib/*/libLLVM* /usr/lib/*/libz3* \
      /usr/lib/postgresql/15/lib/bitcode /usr/lib/postgresql/15/lib/llvmjit*
COPY --chown=5432:5432 member /opt/member
ENV PATH=/usr/lib/postgresql/15/bin:/usr/local/bin:/usr/sbin:/usr/bin \
    LANG=C.UTF-8 \
    PGDATA=/data/pg \
    PATRONICTL_CONFIG_FILE=/run/postgresql/patroni.yaml
USER 5432:5432
ENTRYPOINT ["tini", "--"]
CMD ["python3", "/opt/member/main.py"]
