//! Builds the OCI image without a container engine. One layer has libraries and CA certificates from Debian's packages,
//! and the other has Seachange.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use anyhow::Context;

use super::payload::{BINARY, DOCUMENTATION, EXAMPLES};
use super::programs::{self, command, output, write};
use super::release::Release;
use crate::repository;

/// The user and group id of the process.
const USER: u32 = 65532;
const DATA: &str = "var/lib/seachange";

/// The parts of the Debian packages that the binary does not use. The certificates are combined into one file.
const UNUSED: [&str; 4] = [
    "usr/lib/x86_64-linux-gnu/gconv",
    "usr/sbin",
    "usr/share/ca-certificates",
    "usr/share/man",
];

/// Stages the base layer, and returns its directory.
pub fn prepare_base(release: &Release) -> anyhow::Result<PathBuf> {
    let base = release.intermediate("image-base");
    programs::empty_directory(&base)?;
    // Depending on the release of Debian, a package installs into /lib or into /usr/lib.
    for directory in ["lib", "lib64"] {
        fs::create_dir_all(base.join("usr").join(directory))?;
        symlink(Path::new("usr").join(directory), base.join(directory))?;
    }
    let downloads = release.intermediate("image-packages");
    programs::empty_directory(&downloads)?;
    download(&downloads, &["libc6", "libgcc-s1", "ca-certificates"])?;
    for package in repository::files(&downloads)? {
        unpack(&downloads.join(package), &base)?;
    }

    // The build machine's own bundle is not used, because it may contain private CAs.
    let certificates = base.join("usr/share/ca-certificates/mozilla");
    let mut bundle = String::new();
    for name in repository::files(&certificates)? {
        bundle += &format!("{}\n", repository::read(&certificates, &name)?.trim_end());
    }
    write(&base.join("etc/ssl/certs/ca-certificates.crt"), bundle)?;
    for directory in UNUSED.map(|path| base.join(path)).iter().filter(|path| path.exists()) {
        fs::remove_dir_all(directory)?;
    }

    let users =
        format!("root:x:0:0::/nonexistent:/nonexistent\nseachange:x:{USER}:{USER}::/nonexistent:/nonexistent\n");
    write(&base.join("etc/passwd"), users)?;
    write(&base.join("etc/group"), format!("root:x:0:\nseachange:x:{USER}:\n"))?;
    write(&base.join("etc/nsswitch.conf"), "hosts: files dns\n")?;
    // Vulnerability scanners identify the packages by this file and by those in `status.d`.
    programs::copy(Path::new("/etc/os-release"), &base.join("etc/os-release"))?;
    // The copyright files refer to these texts.
    let licenses = "usr/share/common-licenses";
    programs::copy_tree(&Path::new("/").join(licenses), &base.join(licenses))?;
    fs::create_dir(base.join("tmp"))?;
    fs::set_permissions(base.join("tmp"), Permissions::from_mode(0o1777))?;
    Ok(base)
}

/// Downloads the packages, and the package that has the copyright file of `libgcc-s1`.
fn download(directory: &Path, packages: &[&str]) -> anyhow::Result<()> {
    let dependencies = output(command("apt-cache").args(["depends", "libgcc-s1"]))?;
    let mut words = dependencies.split_whitespace();
    let gcc_base = words.find(|word| word.starts_with("gcc-") && word.ends_with("-base"));
    let mut apt = command("apt-get");
    // APT's unprivileged user cannot write to the directory.
    apt.args(["-qq", "-o", "APT::Sandbox::User=root", "download"])
        .args(packages)
        .arg(gcc_base.context("APT does not know libgcc-s1: run `apt-get update`")?);
    programs::run(apt.current_dir(directory)).context("cannot download the image's libraries: run `apt-get update`")
}

fn unpack(package: &Path, base: &Path) -> anyhow::Result<()> {
    let contents = package.with_extension("tar");
    let mut dpkg = command("dpkg-deb");
    output(
        dpkg.arg("--fsys-tarfile")
            .arg(package)
            .stdout(fs::File::create(&contents)?),
    )?;
    programs::run(
        command("tar")
            .args(["--extract", "--keep-directory-symlink", "--file"])
            .arg(contents)
            .current_dir(base),
    )?;
    let fields = || {
        let mut dpkg = command("dpkg-deb");
        dpkg.arg("--field").arg(package);
        dpkg
    };
    let name = output(fields().arg("Package"))?;
    write(
        &base.join("var/lib/dpkg/status.d").join(name.trim()),
        output(&mut fields())?,
    )
}

pub fn build(release: &Release, payload: &Path, base: &Path) -> anyhow::Result<()> {
    let directory = release.intermediate("image");
    programs::empty_directory(&directory)?;
    let application = directory.join("application");
    for path in [BINARY, DOCUMENTATION, EXAMPLES] {
        programs::copy_tree(&payload.join(path), &application.join("usr").join(path))?;
    }
    fs::create_dir_all(application.join(DATA))?;
    fs::set_permissions(application.join(DATA), Permissions::from_mode(0o700))?;
    let tar = |owner: u32, arguments: &[&str], tree: &Path| {
        let mut tar = release.tar(owner);
        programs::run(tar.arg("--directory").arg(tree).args(arguments).current_dir(&directory))
    };
    let exclude_data = format!("--exclude=./{DATA}");
    tar(0, &["-cf", "base.tar", "."], base)?;
    tar(0, &["-cf", "application.tar", &exclude_data, "."], &application)?;
    tar(USER, &["-rf", "application.tar", &format!("./{DATA}")], &application)?;

    let created = release.date("+%FT%TZ")?;
    let image = format!("--image=layout:{}", release.image_reference());
    let history = format!("--history.created={created}");
    let umoci = |arguments: &[&str]| programs::run(command("umoci").args(arguments).current_dir(&directory));
    umoci(&["init", "--layout=layout"])?;
    umoci(&["new", &image])?;
    for layer in ["base.tar", "application.tar"] {
        umoci(&["raw", "add-layer", &image, &history, layer])?;
    }
    let settings = configuration(release, &created);
    let mut arguments = vec!["config", &image, "--no-history"];
    arguments.extend(settings.iter().map(String::as_str));
    umoci(&arguments)?;
    umoci(&["gc", "--layout=layout"])?;

    let mut archive = release.tar(0);
    // umoci creates files that only their owner can read.
    archive.args(["--mode=a+rX", "--create", "--file"]).arg(release.image());
    programs::run(
        archive
            .args(["oci-layout", "index.json", "blobs"])
            .current_dir(directory.join("layout")),
    )
}

/// Returns the flags of `umoci config`.
fn configuration(release: &Release, created: &str) -> Vec<String> {
    let mut flags = vec![
        format!("--created={created}"),
        "--os=linux".to_owned(),
        "--architecture=amd64".to_owned(),
        // Kubernetes can verify `runAsNonRoot` only for a numeric user.
        format!("--config.user={USER}:{USER}"),
        format!("--config.entrypoint=/usr/{BINARY}"),
        "--config.cmd=serve".to_owned(),
        "--config.env=PATH=/usr/bin".to_owned(),
        format!("--config.env=SEACHANGE_DATA=/{DATA}"),
        format!("--config.volume=/{DATA}"),
        "--config.exposedports=7070/tcp".to_owned(),
        "--config.exposedports=7071/tcp".to_owned(),
        "--config.stopsignal=SIGTERM".to_owned(),
    ];
    let labels = [
        ("title", "Seachange"),
        ("version", release.version),
        ("revision", &release.commit),
        ("created", created),
    ];
    flags.extend(labels.map(|(key, value)| format!("--config.label=org.opencontainers.image.{key}={value}")));
    flags
}
