# syntax=docker/dockerfile:1.7@sha256:a57df69d0ea827fb7266491f2813635de6f17269be881f696fbfdf2d83dda33e
# One static binary and the CA certificates, for an unprivileged user. Build it from the module's folder:
#   docker build -f deploy/Dockerfile -t tidegate:local .

# What changes rarely comes first, so that an edit of a source file repeats only the last steps.
FROM node:26-trixie-slim@sha256:14bf3eac4bf209d906d3c41256597d3ab1f926b2e93a79e9bdfe1efd32454239 AS page
WORKDIR /page
COPY internal/operate/console/page/package.json internal/operate/console/page/package-lock.json ./
RUN npm ci --no-audit --no-fund
COPY internal/operate/console/page ./
RUN node build.mjs

FROM golang:1.27.4-trixie@sha256:b54b2639de8c1bfe538ec5ffc45f29b1932235ac5f6d63c059853646677112d9 AS build
WORKDIR /src
ENV GOTOOLCHAIN=local CGO_ENABLED=1
COPY go.mod go.sum ./
RUN --mount=type=cache,target=/go/pkg/mod go mod download
COPY . .
COPY --from=page /page/dist internal/operate/console/page/dist
# The H3 library is written in C and linked statically. netgo and osusergo avoid what glibc would load at run time.
RUN --mount=type=cache,target=/go/pkg/mod --mount=type=cache,target=/root/.cache/go-build \
    go build -trimpath -tags netgo,osusergo -ldflags "-s -w -linkmode external -extldflags -static" -o /out/tidegate ./cmd/tidegate \
    && /out/tidegate version && install -d -m 1777 /out/root/tmp

FROM scratch
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build /out/root /
COPY --from=build /out/tidegate /usr/local/bin/tidegate
USER 65532:65532
ENV TIDEGATE_HTTP_LISTEN=:9464
EXPOSE 9464
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/local/bin/tidegate"]
CMD ["run"]
