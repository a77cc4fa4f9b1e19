# Builds a node image from the unpacked package:
#   tar -xzf "$(npm pack --silent | tail -n 1)" && docker build --tag shoal --file examples/container/Dockerfile package
ARG NODE=docker.io/library/node:26-slim
FROM ${NODE}
# PID 1 must reap the orphaned processes that functions leave behind, which Node does not do.
RUN command -v tini >/dev/null || { apt-get update && apt-get install --yes --no-install-recommends tini && rm -r /var/lib/apt/lists; }
COPY . /opt/shoal
RUN ln -s "/opt/shoal/$(node -p 'require("/opt/shoal/package.json").bin.shoal')" /usr/local/bin/shoal
RUN mkdir /data && chown 1000:1000 /data
USER 1000:1000
WORKDIR /data
VOLUME /data
ENV SHOAL_DATA_DIR=/data SHOAL_BIND=eth0:7946 SHOAL_RPC=eth0:7947 SHOAL_DATA=eth0:7948 SHOAL_HTTP=0.0.0.0:8080
# A container's default security profile does not allow sandboxes, so its functions can read the node's key.
ENV SHOAL_ISOLATION=off
EXPOSE 8080 7946 7946/udp 7947 7948
STOPSIGNAL SIGTERM
ENTRYPOINT ["tini", "--", "shoal"]
CMD ["up"]
