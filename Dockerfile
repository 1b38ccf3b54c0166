# Both base images must provide Node.js 26.1 or later as `node`. The build image also needs npm and a shell.
ARG BUILD_IMAGE=docker.io/library/node:26-bookworm-slim
ARG RUNTIME_IMAGE=docker.io/library/node:26-bookworm-slim
# Docker's classic builder does not set BUILDPLATFORM, and takes this as its own platform.
ARG HOST_PLATFORM=linux

# The build's output suits every platform, and the last stage runs no command, so cross-building needs no emulation.
FROM --platform=${BUILDPLATFORM:-$HOST_PLATFORM} ${BUILD_IMAGE} AS build
WORKDIR /src
COPY package.json package-lock.json .npmrc ./
RUN npm ci
COPY . .
# A node reads neither the manual, the chart nor the type declarations. Only the source maps that cover Starling's own code stay.
RUN npm run build && rm -r dist/docs dist/deploy/*/ \
  && find dist \( -name '*.md' -o -name '*.d.ts' \) -delete \
  && find dist -name '*.map' ! -exec grep -Eq '"(\.\./)+(lib|bin)/' {} \; -delete
# This becomes the data and socket directories. It is created here because the runtime image may have no shell.
RUN mkdir -p /empty

FROM ${RUNTIME_IMAGE}
ARG VERSION=0.17.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="starling" \
      org.opencontainers.image.description="A peer-to-peer registry mirror that runs on every containerd node" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}"
# In a container, Starling cannot see whether its host has a kubelet, so it must know that it runs in one.
ENV NODE_ENV=production container=oci MALLOC_ARENA_MAX=2 MALLOC_TRIM_THRESHOLD_=131072 PATH=/opt/starling/bin:$PATH
COPY --from=build /src/dist /opt/starling
COPY --from=build --chown=65532:65532 /empty /var/lib/starling
COPY --from=build --chown=65532:65532 /empty /run/starling
# Root usually owns containerd's socket. Add its group with `--group-add`, or run with `--user 0` (see docs/standalone/hosts.md).
USER 65532:65532
EXPOSE 5001/tcp 5001/udp 6443/tcp
HEALTHCHECK --interval=30s --timeout=5s --start-period=30s \
  CMD ["node", "-e", "require('node:http').get({socketPath:'/run/starling/ops.sock',path:'/healthz'},r=>process.exit(r.statusCode===200?0:1)).on('error',()=>process.exit(1))"]
ENTRYPOINT ["node", "--max-semi-space-size=2", "/opt/starling/bin/starling.js"]
CMD ["agent", "--config", "/etc/starling/config.yaml"]
